// Says that a key is a lock or has a lease, who holds it, and who waits.

import { isRequestError, listLocks } from "../api.js";
import { $ } from "../dom.js";
import { keysWithoutHistory } from "./folder-risks.js";
import { showText } from "./names.js";
import { count } from "../text.js";
import { followSwitch, masked } from "../values/masks.js";

/** A watch does not report waiters, so they are read again at this interval. */
const WAITERS_MS = 3000;

/** The key in the value view. Its `queue` is its item of /locks, if it has one. */
let shown = null;

export function startTies() {
  setInterval(() => shown !== null && isLock(shown) && !document.hidden && $("ties").offsetParent && readQueue(shown), WAITERS_MS);
}

export function showTies(item) {
  shown = item;
  followSwitch($("ties"), () => showText($("ties"), tiesOf(item)));
  if (item.lease || item.expiresAt) readQueue(item);
  else readHistoryRule(item);
}

async function readHistoryRule(item) {
  item.lacksHistory = (await keysWithoutHistory([item.key]))?.length > 0;
  if (item === shown && !$("editor").hidden && $("editor-key").hidden) showWarning($("editor-warning"), item);
}

/** Returns a key's item of /locks, or undefined if it has none. */
export async function queueOf(key) {
  const [first] = (await listLocks({ prefix: key, limit: 1, stale: true })).locks;
  return first?.key === key ? first : undefined;
}

async function readQueue(item) {
  try {
    item.queue = await queueOf(item.key);
  } catch (error) {
    if (!isRequestError(error)) throw error;
  }
  if (item === shown) showText($("ties"), tiesOf(item));
}

export function isLock(item) {
  return Boolean(item.lock || item.queue);
}

/** Whether only the holder can write the key. That is so for a lock from /locks, but not for a Consul session's. */
export function isReservedForHolder(item) {
  return Boolean(item.lock) && !item.lease;
}

function tiesOf(item) {
  if (!isLock(item)) return item.lease ? `This key is on lease ${item.lease}. It is deleted when that lease ends.` : "";
  const holder = item.queue ? `, held by ${holderOf(item.queue)}` : "";
  return `This key is a lock${holder}.${item.queue?.waiter_count ? ` Waiting: ${waitersOf(item.queue)}.` : ""}`;
}

/** Returns what the user must know before saving or deleting a key. Empty for an ordinary key. */
export function warningFor(item, isDelete, keepsLock = true) {
  if (!isDelete && isReservedForHolder(item)) return `${tiesOf(item)} Only its holder can change it. To keep your value, copy it into a key with another name.`;
  return `${tieWarning(item, isDelete, keepsLock)} ${lossWarning(item)}`.trim();
}

function tieWarning(item, isDelete, keepsLock) {
  if (!isLock(item)) return item.lease ? `This key is on lease ${item.lease}. The program that renews the lease may rely on it, or write it again.` : "";
  if (isDelete) return `${tiesOf(item)} Another client can then take it, while the holder may still be working. A job of “cloudctl lock” is ended.`;
  return `${tiesOf(item)} ${keepsLock ? "The holder keeps it, but may rely on its value." : "Overwriting replaces the holder’s value and expiry."}`;
}

function lossWarning(item) {
  if (item.lease || item.expiresAt) return "The history keeps no value that expires, so the stored one would be lost for good.";
  return item.lacksHistory ? "No history is kept for this key, so its stored value would be lost for good." : "";
}

/** Shows the warning before a save. `item` is null if the key does not exist. */
export function showWarning(node, item, keepsLock) {
  followSwitch(node, () => showText(node, item === null ? "" : warningFor(item, false, keepsLock)));
}

/** `lock` is an item of /locks. Its `holder` is the key's value. */
export function holderOf({ key, holder, lease, owner }) {
  if (holder === null) return "nobody";
  const session = lease === null ? [] : [`session ${lease}${owner === null ? "" : ` of ${owner}`}`];
  return [...(holder === "" ? [] : [`“${masked(key, holder)}”`]), ...session].join(", ") || "a client";
}

/** "3 (shop, billing)". The names are those of tokens. */
export function waitersOf({ waiter_count: total, waiters }) {
  const names = [...new Set(waiters.map(({ owner }) => owner ?? "(admin)"))];
  return waiters.some(({ owner }) => owner !== null) ? `${count(total)} (${names.join(", ")})` : count(total);
}
