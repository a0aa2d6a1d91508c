// The notice above the nodes. It reports a change of the cluster, and goes once it is no longer true.

import { showMessage } from "../dom.js";

/**
 * @typedef {object} Cluster
 * @property {{node_id: string, state: string, leader_id: string}} status
 * @property {{node_id: string, suffrage: string}[]} members
 */

/**
 * @typedef {object} Success
 * @property {string} text What the change has achieved, such as "node3 leads now."
 * @property {(cluster: Cluster) => boolean} holds Whether the text is true of this cluster.
 * @property {Success} [afterwards] Replaces this notice once it no longer holds.
 */

/** The response to a change can overtake the news of it. For this long, the state may be older than the notice. */
const NEWS_DELAY_MS = 3000;

/**
 * The success that is shown. Until `trustedUntil`, a state that contradicts it is ignored.
 * @type {{success: Success, trustedUntil: number} | null}
 */
let shown = null;
/** @type {Cluster | null} */
let lastState = null;

/**
 * Shows a text that stays until the next one.
 * @param {string} level
 * @param {string} text
 */
export function showNotice(level, text) {
  shown = null;
  showMessage("members-message", level, text);
}

/** @param {Success} success */
export function showSuccess(success) {
  showNotice("ok", success.text);
  shown = { success, trustedUntil: performance.now() + NEWS_DELAY_MS };
  if (lastState !== null) checkNotice(lastState);
}

/** @param {Cluster | null} cluster The newest state, or null if the page has lost contact with its node. */
export function checkNotice(cluster) {
  lastState = cluster;
  if (shown === null) return;
  const { text, holds, afterwards } = shown.success;
  if (cluster === null) {
    showMessage("members-message", "none", ""); // The notice returns with the contact, if it still holds.
  } else if (holds(cluster)) {
    shown.trustedUntil = 0;
    showMessage("members-message", "ok", text);
  } else if (afterwards?.holds(cluster)) {
    showSuccess(afterwards);
  } else if (performance.now() >= shown.trustedUntil) {
    showNotice("none", "");
  }
}

/**
 * @param {string} nodeId
 * @returns {Success}
 */
export function leads(nodeId) {
  return { text: `${nodeId} leads now.`, holds: ({ status }) => status.leader_id === nodeId };
}

/**
 * @param {string} nodeId
 * @param {boolean} becomesVoter
 * @returns {Success}
 */
export function hasJoined(nodeId, becomesVoter) {
  /** @type {Success} */
  const isMember = { text: `${nodeId} is a member now.`, holds: (cluster) => suffrageOf(nodeId, cluster) !== undefined };
  if (!becomesVoter) return isMember;
  return {
    text: `${nodeId} is a member now, and becomes a voter once it has caught up.`,
    holds: (cluster) => suffrageOf(nodeId, cluster) === "Learner",
    afterwards: isMember,
  };
}

/**
 * @param {string} nodeId
 * @returns {Success}
 */
export function hasLeft(nodeId) {
  return { text: `${nodeId} is not a member any more.`, holds: (cluster) => suffrageOf(nodeId, cluster) === undefined };
}

/**
 * Returns undefined if the node is not a member. A removed node may still have itself in its list.
 * @param {string} nodeId
 * @param {Cluster} cluster
 */
function suffrageOf(nodeId, { status, members }) {
  if (status.node_id === nodeId && status.state === "Removed") return undefined;
  return members.find((member) => member.node_id === nodeId)?.suffrage;
}
