// What the token may do, so that the page offers nothing else. Without a valid token it offers everything, and asks for one when needed.

import { isRequestError, isUnauthorized, onRefusal, readRightsOf, token } from "./api.js";
import { $, onClick } from "./dom.js";

/** The shortest time between two reads of one token's rights. */
const PAUSE_MS = 5000;
const UNKNOWN = { role: "none", prefixes: [], read_prefixes: [] };

/** The response of /rights, and `readsAllKeys`. */
let current = UNKNOWN;
/** Nonzero while a further read waits for the end of the pause. */
let timer = 0;
let readAt = -Infinity;
/** Counts the reads. Only the response to the last one is used. */
let reads = 0;
/** Whether the listeners have yet to learn of the rights of the page's token. */
let isNewToken = true;
/** The rights of the last token that the node has accepted, or null. */
let accepted = null;
const listeners = [];
/** The JSON of the last response of /rights. */
let lastResponse = "";
let checkedAt = -Infinity;

export function startRights() {
  token.onSet(() => {
    isNewToken = true;
    load();
  });
  // The token may have been revoked or edited.
  onRefusal(loadAfterPause);
  for (const id of ["refresh", "recent-show", "locks-show"]) onClick(id, loadAfterPause);
  load();
}

function loadAfterPause() {
  timer ||= setTimeout(load, readAt + PAUSE_MS - performance.now());
}

/**
 * Finds out whether the token was revoked or edited. Call it regularly.
 * Cluster and Services need this, because they may send no request that the node would refuse.
 */
export async function checkRights() {
  const isDue = performance.now() >= Math.max(readAt, checkedAt) + PAUSE_MS;
  if (!isDue || token.get() === "" || isTokenRejected() || ($("cluster").hidden && $("services").hidden)) return;
  checkedAt = performance.now();
  try {
    if (JSON.stringify(await readRightsOf(token.get(), "rights?uncounted")) !== lastResponse) loadAfterPause();
  } catch (error) {
    if (!isRequestError(error)) throw error;
    if (isUnauthorized(error)) loadAfterPause();
  }
}

async function load() {
  const [own, sent] = [(reads += 1), token.get()];
  clearTimeout(timer);
  [timer, readAt] = [0, performance.now()];
  let [found, response, hasFailed] = [UNKNOWN, "", false];
  try {
    found = await readRightsOf(sent);
    response = JSON.stringify(found);
    if (found.prefixes?.length > 0) found.readsAllKeys = await mayListAllKeys(sent);
  } catch (error) {
    if (!isRequestError(error)) throw error;
    if (isUnauthorized(error)) found = { isRejected: true };
    else hasFailed = true;
  }
  if (own !== reads || token.get() !== sent) return;
  if (hasFailed) loadAfterPause();
  else lastResponse = response;
  const rights = { ...UNKNOWN, ...found };
  // The listeners repeat their requests, which could be refused again.
  if (!isNewToken && (hasFailed || JSON.stringify(rights) === JSON.stringify(current))) return;
  const isSameToken = !isNewToken;
  [current, isNewToken] = [rights, false];
  if (sent !== "" && current.role !== "none") accepted = current;
  // base.css hides the classes "for-admin" and "for-writers" accordingly.
  document.body.dataset.may = !isLimited() ? "all" : current.read_only ? "read" : "write";
  listeners.forEach((listener) => listener(isSameToken));
}

/** Without the setting auth_reads, a node shows all keys to every token. /rights does not tell, so we try it. */
async function mayListAllKeys(sent) {
  try {
    await readRightsOf(sent, "kv?keys_only=true&limit=1&stale=true");
    return true;
  } catch (error) {
    if (error.code !== "forbidden") throw error;
    return false;
  }
}

/** Calls `listener(isSameToken)` when the rights of a new token were read, and whenever they have changed. */
export function onRights(listener) {
  listeners.push(listener);
}

export function currentRights() {
  return current;
}

/** Whether the node has accepted a token since the page was loaded. That token may have expired since. */
export function hasSignedIn() {
  return accepted !== null;
}

export function acceptedRights() {
  return accepted;
}

export function isTokenRejected() {
  return current.isRejected === true;
}

/** Returns how the history names the token's author, "(rejected)", or null if that is not known. */
export function tokenName() {
  if (current.isRejected) return "(rejected)";
  return current.name ?? (current.role === "admin" ? "(admin)" : null);
}

/** Only a cluster without tokens takes a request without one for the administrator's. */
export function clusterHasTokens() {
  return current.role !== "admin" || token.get() !== "";
}

export function isAdmin() {
  return current.role === "admin";
}

function isLimited() {
  return current.role === "application";
}

/** Returns the prefixes of the token; none if it reaches all keys. */
export function ownPrefixes() {
  return [...current.prefixes, ...current.read_prefixes];
}

function isWithin(prefixes, key) {
  return prefixes.length === 0 || prefixes.some((prefix) => key.startsWith(prefix));
}

/** Whether a key is under the token's prefixes. The history needs that, even where anybody may read the key. */
export function reaches(key) {
  return isWithin(ownPrefixes(), key);
}

/** Whether the node shows this token a key, or the keys and locks under a prefix. */
export function mayRead(key) {
  return current.readsAllKeys || reaches(key);
}

export function mayWrite(key) {
  return !isLimited() || (!current.read_only && isWithin(current.prefixes, key));
}

export function mayEndLease(owner) {
  return !isLimited() || (!current.read_only && owner === current.owner);
}

/** Whether the node will show the history of a key without asking for a token. */
export function mayReadHistoryOf(key) {
  return current.role !== "none" && reaches(key);
}
