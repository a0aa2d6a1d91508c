// Judges the health of members and of the quorum. Pure functions.

import { moment, shortSize } from "../text.js";

const NEARLY_FULL_SHARE = 0.9;

/**
 * Whether a member is up: true, false, or null if unknown.
 *
 * Prefers the leader's view (`healthy`), because the quorum depends on it. Falls back to whether the member responds over HTTP.
 */
export function isUp(member, servingNode) {
  if (member.node_id === servingNode) return true;
  return member.healthy ?? member.responds ?? null;
}

/**
 * Returns the text of the banner: whether the cluster is healthy, and how many failures it survives.
 *
 * `status` describes the node that serves this page. If the quorum is lost, `missing` lists the voters that are down.
 */
export function quorumSummary(status, cluster) {
  const voters = cluster.members.filter((member) => member.suffrage === "Voter");
  const summary = (level, title, text, missing = []) => ({ level, title, text, missing });
  if (status.state === "Removed") return summary("bad", "Not a member", status.problem || `${status.node_id} has been removed from its cluster.`);
  if (status.problem && status.problem === cluster.leader_problem) return summary("warn", "Cannot forward writes", status.problem);
  if (status.problem) return summary("bad", "Suspended", status.problem);
  if (voters.length === 0) return summary("unknown", "No cluster yet", `${status.node_id} waits to be added to a cluster.`);
  const down = voters.filter((voter) => isUp(voter, status.node_id) === false);
  const needed = Math.floor(voters.length / 2) + 1;
  const up = voters.length - down.length;
  if (up < needed && !hearsLeader(status, voters)) {
    const text =
      `${up} of ${voters.length} voters ${up === 1 ? "is" : "are"} up, but ${needed} are needed. Start ${needed - up} more to write ` +
      "again. Until then, keys can only be read with ?stale. No acknowledged write is lost.";
    return summary("bad", "Quorum lost", text, down);
  }
  if (!status.leader_id) return summary(...withoutLeader(status, voters, needed));
  return summary(...withLeader(status, cluster, voters, down));
}

/** Like `quorumSummary`, while the serving node does not respond. The cluster may be fine, or gone. */
export function staleSummary({ node_id: nodeId }) {
  return { level: "unknown", title: "State unknown", text: `This page has lost contact with ${nodeId}.`, missing: [] };
}

/** Whether the serving node follows a live leader. That implies a quorum, because a leader without one steps down. */
function hearsLeader(status, voters) {
  if (status.leader_id === status.node_id) return false;
  return voters.some((voter) => voter.node_id === status.leader_id && voter.healthy === true);
}

function withoutLeader(status, voters, needed) {
  const up = voters.filter((voter) => isUp(voter, status.node_id) === true).length;
  if (up < needed) return ["bad", "No leader", "Writes wait until a majority of the voters elects a leader."];
  return ["warn", "Electing a leader…", `${up} of ${voters.length} voters are up, which is enough. Writes wait until they elect a leader.`];
}

function withLeader(status, cluster, voters, down) {
  const tolerance = cluster.failure_tolerance;
  const isDegraded = down.length > 0;
  const state = isDegraded ? "Degraded" : tolerance === null ? "Working" : "Healthy";
  const warnings = fullText(status) + strangersText(status);
  const level = isDegraded || tolerance === 0 || warnings ? "warn" : tolerance === null ? "unknown" : "ok";
  return [level, `${state} · ${survives(tolerance, isDegraded)}`, votersText(status, voters, down) + warnings];
}

/** Returns the warnings about other clusters and about machines that use a member's id, or an empty string. */
function strangersText({ other_clusters: clusters = {}, refused_ids: ids = [] }) {
  const twins = ids.map((nodeId) => `Another machine tries to use the id ${nodeId}: stop it, or give it another node_id.`);
  return [...Object.values(clusters), ...twins].map((text) => ` ${text}`).join("");
}

/** Returns a warning if the store is nearly full, else an empty string. */
function fullText({ store_bytes: used, max_store_bytes: limit }) {
  if (!limit || !(used >= limit * NEARLY_FULL_SHARE)) return "";
  return ` The store uses ${shortSize(used)} of ${shortSize(limit)}, and cannot grow beyond that. Delete keys, or raise max_store_bytes.`;
}

function survives(tolerance, isDegraded) {
  if (tolerance === null) return "Some voters have not responded yet";
  return `Survives ${tolerance || "no"} ${isDegraded ? "further " : ""}${tolerance > 1 ? "failures" : "failure"}`;
}

function votersText({ node_id: nodeId }, voters, down) {
  const names = down.length ? ` Down: ${down.map((voter) => voter.node_id).join(", ")}.` : "";
  const advice = down.length || voters.length >= 3 ? "" : " Three voters survive one failure.";
  if (voters.length === 1) return `There is one voter.${names}${advice}`;
  const isSure = voters.every((voter) => isUp(voter, nodeId) !== null);
  const up = isSure ? `${voters.length - down.length} of ${voters.length} voters are up.` : `${nodeId} does not know the state of all voters.`;
  return up + names + advice;
}

export function reachability(member, servingNode) {
  const { healthy = null, responds = null } = member;
  if (member.node_id === servingNode) return { level: member.reported?.problem ? "warn" : "ok", text: "Serves this page" };
  if (responds && member.reported?.problem) return { level: "warn", text: "Not ready" };
  const leader = member.is_leader ? servingNode : "the leader";
  if (healthy === true && responds === false) return { level: "warn", text: `No response over HTTP, but in contact with ${leader}` };
  if (healthy === false && responds === true) return { level: "warn", text: `Responds over HTTP, but has no contact with ${leader}` };
  if (healthy ?? responds) return { level: "ok", text: "Reachable" };
  if (Number.isFinite(member.down_since)) {
    return { level: "bad", text: `Down since ${moment(member.down_since)}${member.down_since_is_exact ? "" : " or earlier"}` };
  }
  if (healthy === false) return { level: "bad", text: "Down" };
  if (responds === false) return { level: "bad", text: "No response over HTTP" };
  return { level: "unknown", text: `${servingNode} cannot tell` };
}

/** Returns the role that a member reports. Falls back to the serving node's view. */
export function role(member, status) {
  if (member.node_id === status.node_id) return status.state;
  if (member.reported && member.responds !== false) return member.reported.state;
  if (member.is_leader) return "Leader";
  if (isUp(member, status.node_id) === false || member.suffrage === "Learner") return member.suffrage;
  return "Follower";
}
