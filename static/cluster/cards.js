// A card for each member, with its role, health, lag, memory and disk.

import { addressesOf, dashboardOf, sorted } from "./addresses.js";
import { makeDataKey, showUnencrypted } from "./data-key.js";
import { $, addPair, element, setText } from "../dom.js";
import { setHidden } from "./focus.js";
import { isUp, reachability, role } from "./health.js";
import { age, count, DASH, serial, shortSize, shortTime } from "../text.js";

/** Maps node ids to cards. Cards are reused, to keep the focus and the text selection. */
const cards = new Map();

/** The lag at which a member is shown as behind. A smaller lag is normal during writes. */
const BEHIND_ENTRIES = 100;
/** A disk is shown as nearly full if less than this share of it is free. */
const LOW_DISK_SHARE = 0.1;
const UNKNOWN = "unknown";

const RESOURCES = [
  ["Memory", "memory"],
  ["Data directory", "folder"],
  ["Disk free", "free"],
];

const FIELDS = [
  ["Term", "term"],
  ["Committed", "commit"],
  ["Applied", "applied"],
  ["Last index", "match"],
  ["Last contact", "contact"],
];

/** `actions` has `transfer(nodeId)` and `remove(nodeId)`, for the buttons. `isStale`: the serving node has stopped responding. */
export function showCards(cluster, actions, isStale) {
  const memberIds = new Set(cluster.members.map((member) => member.node_id));
  for (const [nodeId, card] of cards) {
    if (memberIds.has(nodeId)) continue;
    if (card.root.contains(document.activeElement)) $("add").focus();
    card.root.remove();
    cards.delete(nodeId);
  }
  const isAnyEncrypted = cluster.members.some((member) => ownStatus(member, cluster.status)?.data_key_id);
  const plain = sorted(cluster.members).filter((member) => ownStatus(member, cluster.status)?.data_key_id === "");
  showUnencrypted(plain.map((member) => member.node_id), isAnyEncrypted);
  sorted(cluster.members).forEach((member, index) => {
    const { node_id: nodeId } = member;
    if (!cards.has(nodeId)) cards.set(nodeId, makeCard(nodeId, actions));
    const card = cards.get(nodeId);
    const present = $("nodes").children[index] ?? null;
    if (present !== card.root) $("nodes").insertBefore(card.root, present);
    fillCard(card, member, cluster, isStale);
    card.dataKey.show(ownStatus(member, cluster.status), isAnyEncrypted);
  });
}

function makeCard(nodeId, actions) {
  const [name, badge, reachText] = [element("h3", "node-name"), element("span", "badge"), element("span")];
  const [address, running, link] = [element("span", "address"), element("span"), element("a", "", "Dashboard")];
  const [lag, numbers, summary] = [element("dl", "lag"), element("dl", "numbers"), element("summary", "", "Details")];
  const values = { lag: addPair(lag, "Lag") };
  for (const [label, field] of FIELDS) values[field] = addPair(numbers, label);
  const [resources, problem] = [element("dl", "resources"), element("p", "node-problem")];
  for (const [label, field] of RESOURCES) values[field] = addPair(resources, label);
  const dataKey = makeDataKey();
  summary.setAttribute("aria-label", `Details of ${nodeId}`);
  const transfer = button("Make leader…", `Make ${nodeId} the leader`, () => actions.transfer(nodeId));
  const remove = button("Remove…", `Remove ${nodeId} from the cluster`, () => actions.remove(nodeId));
  const about = [element("p", "node-about", address, running), element("div", "node-foot", link, transfer, remove)];
  const root = element(
    "li",
    "node",
    element("div", "node-head", name, badge),
    element("div", "node-summary", element("p", "reach", element("span", "dot"), reachText), lag),
    problem,
    resources,
    dataKey.root,
    element("details", "node-details", summary, numbers, ...about),
  );
  return { root, name, badge, reachText, problem, values, dataKey, address, running, link, transfer, remove };
}

function button(text, label, act) {
  const made = element("button", "quiet small for-admin", text);
  made.type = "button";
  made.setAttribute("aria-label", label);
  made.addEventListener("click", act);
  return made;
}

function fillCard(card, member, cluster, isStale) {
  const { status } = cluster;
  const isSelf = member.node_id === status.node_id;
  const memberRole = isStale ? member.suffrage : role(member, status);
  const { level, text } = isStale ? { level: "unknown", text: isSelf ? "Does not respond" : "State unknown" } : reachability(member, status.node_id);
  card.root.dataset.level = level;
  setText(card.name, member.node_id);
  setText(card.badge, memberRole);
  card.badge.dataset.role = memberRole.toLowerCase();
  setText(card.reachText, text);
  fillNumbers(card.values, member, cluster, isStale);
  setText(card.address, addressesOf(member));
  const own = ownStatus(member, status);
  // The banner shows the problem of the serving node.
  setText(card.problem, isSelf ? "" : (own?.problem ?? ""));
  setText(card.running, own ? `Version ${own.version} · up ${age(own.uptime_seconds)}` : "");
  showLink(card.link, member, isSelf);
  // Without a leader, there is nothing to transfer: the voters elect one.
  const mayLead = member.suffrage === "Voter" && Boolean(status.leader_id) && member.node_id !== status.leader_id;
  setHidden(card.transfer, !mayLead || isUp(member, status.node_id) === false);
}

function fillNumbers(values, member, cluster, isStale) {
  const texts = textsOf(member, cluster);
  if (isStale) texts.lag = UNKNOWN;
  for (const [field, text] of Object.entries(texts)) {
    setText(values[field], text);
    values[field].classList.toggle("unknown", text === DASH || text === UNKNOWN);
  }
  values.lag.classList.toggle("behind", !isStale && member.lag_entries >= BEHIND_ENTRIES);
  const { disk_free_bytes: free, disk_total_bytes: total } = ownStatus(member, cluster.status) ?? {};
  values.free.classList.toggle("low", Number.isInteger(free) && free < total * LOW_DISK_SHARE);
  values.free.title = Number.isInteger(total) ? `of ${shortSize(total)}` : "";
}

/** Returns what a member says about itself, or null. The last words of a member that is down do not count. */
function ownStatus(member, status) {
  if (member.node_id === status.node_id) return status;
  return member.responds === false && Number.isFinite(member.down_since) ? null : member.reported;
}

function textsOf(member, { status, members }) {
  const isSelf = member.node_id === status.node_id;
  const own = ownStatus(member, status);
  return {
    term: serial(own?.term),
    commit: serial(own?.commit_index),
    applied: serial(own?.applied_index),
    match: serial(own?.last_log_index ?? member.match_index),
    lag: lag(member, own, status, members),
    contact: contact(member, status, isSelf),
    memory: shortSize(own?.memory_bytes),
    folder: shortSize(own?.data_dir_bytes),
    free: shortSize(own?.disk_free_bytes),
  };
}

/** Returns a member's lag as text. If `lag_entries` is unknown, estimates it from the last log indexes. */
function lag(member, own, status, members) {
  if (member.node_id === status.leader_id) return member.healthy === false ? UNKNOWN : "none";
  if (Number.isInteger(member.lag_entries)) return member.lag_entries === 0 ? "none" : count(member.lag_entries);
  const leader = members.find(({ node_id: nodeId }) => nodeId === status.leader_id);
  const newest = leader?.reported?.last_log_index;
  if (!Number.isInteger(newest) || !own) return UNKNOWN;
  const missing = Math.max(0, newest - own.last_log_index);
  return missing === 0 ? "none" : `about ${count(missing)}`;
}

/** Returns how long ago `member` was heard from. If `isSelf`, returns how long ago it heard from the leader. */
function contact(member, status, isSelf) {
  if (isSelf) return status.is_leader ? "leads" : shortTime(status.last_contact_ms ?? NaN);
  return shortTime(member.last_contact_ms ?? member.response_age_ms ?? NaN);
}

function showLink(link, member, isSelf) {
  const target = isSelf ? null : dashboardOf(member);
  setHidden(link, target === null);
  if (target !== null && link.href !== target) {
    link.href = target;
    link.setAttribute("aria-label", `Dashboard of ${member.node_id}`);
  }
}
