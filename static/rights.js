// What the token may do, so that the page offers nothing else. Without a valid token it offers everything, and asks for one when needed.

import { getJson, isRequestError, isUnauthorized, READ_TIMEOUT_MS, token } from "./api.js";

const RETRY_MS = 5000;
const UNKNOWN = { role: "none", prefixes: [], read_prefixes: [] };

/** The response of /rights, and `readsAllKeys`. */
let current = UNKNOWN;
let retryTimer = 0;
/** The rights of the last token that the node has accepted, or null. */
let accepted = null;
const listeners = [];

export function startRights() {
  token.onSet(load);
  load();
}

async function load() {
  const sent = token.get();
  let found = UNKNOWN;
  clearTimeout(retryTimer);
  try {
    found = await getJson("rights", AbortSignal.timeout(READ_TIMEOUT_MS));
    if (found.prefixes?.length > 0) found.readsAllKeys = await mayListAllKeys();
  } catch (error) {
    if (!isRequestError(error)) throw error;
    if (isUnauthorized(error)) found = { ...UNKNOWN, isRejected: true };
    else retryTimer = setTimeout(load, RETRY_MS);
  }
  if (token.get() !== sent) return;
  current = { ...UNKNOWN, ...found };
  if (sent !== "" && current.role !== "none") accepted = current;
  // base.css hides the classes "for-admin" and "for-writers" accordingly.
  document.body.dataset.may = !isLimited() ? "all" : current.read_only ? "read" : "write";
  listeners.forEach((listener) => listener());
}

/** Without the setting auth_reads, a node shows all keys to every token. /rights does not tell, so we try it. */
async function mayListAllKeys() {
  try {
    await getJson("kv?keys_only=true&limit=1&stale=true", AbortSignal.timeout(READ_TIMEOUT_MS));
    return true;
  } catch (error) {
    if (error.code !== "forbidden") throw error;
    return false;
  }
}

/** Calls `listener()` whenever the rights were read. */
export function onRights(listener) {
  listeners.push(listener);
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

/** Call this after a 401. If a token that has worked was revoked, the page then stops saying what it may do. */
export function checkRightsAgain() {
  if (token.get() !== "" && current.role !== "none") load();
}

/** Returns how the history names the token's author, "(rejected)", or null if that is not known. */
export function tokenName() {
  if (current.isRejected) return "(rejected)";
  return { admin: "(admin)", application: current.name }[current.role] ?? null;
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
