// The addresses of members, and links to their dashboards.

import { DASH } from "../text.js";

export function addressesOf(member) {
  return `HTTP ${member.http_addr || DASH} · Raft ${member.raft_addr || DASH}`;
}

/**
 * Returns the URL of a member's dashboard, or null if this browser cannot open it.
 *
 * A host name without a dot, such as a container name, resolves only inside its own network.
 * So we link to such a host only if this page's own host name has no dot either.
 */
export function dashboardOf(member, here = location.hostname) {
  if (!/^[^\s/?#@\\]+:\d{1,5}$/.test(member.http_addr ?? "")) return null;
  try {
    const { href, hostname } = new URL(`${location.protocol}//${member.http_addr}/dashboard`);
    return isLocalName(hostname) && !isLocalName(here) ? null : href;
  } catch {
    return null;
  }
}

function isLocalName(hostname) {
  return !/[.:]/.test(hostname) && hostname !== "localhost";
}

/** Sorts members by name: node2 before node10. */
export function sorted(members) {
  return [...members].sort((one, other) => one.node_id.localeCompare(other.node_id, "en", { numeric: true }));
}
