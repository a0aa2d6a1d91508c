// Describes the health and the role of a member. Pure functions. The verdict on the cluster comes from the node.

import { moment } from "../text.js";

/**
 * Whether a member is up: true, false, or null if unknown.
 *
 * Prefers the leader's view (`healthy`), because the quorum depends on it. Falls back to whether the member responds over HTTP.
 */
export function isUp(member, servingNode) {
  if (member.node_id === servingNode) return true;
  return member.healthy ?? member.responds ?? null;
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

/** A node that has not heard from a leader since it started may not have applied its log. */
export function mayLackKeys(status) {
  return !status.leader_id && status.last_contact_ms === null;
}
