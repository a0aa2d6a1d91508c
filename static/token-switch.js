// Replaces a token with which the page has read, so that nothing of what it has read stays.

import { token } from "./api.js";
import { linkedKey } from "./keys/link.js";
import { acceptedRights, hasSignedIn, isTokenRejected } from "./rights.js";

/**
 * The response of /rights. Without any prefix, a token reaches all keys.
 * @typedef {{role: string, prefixes?: string[], read_prefixes?: string[]}} Rights
 */

/**
 * Whether entering this token would replace one with which the page may have read.
 * @param {string} text
 */
export function isSwitch(text) {
  return token.get() !== "" && text !== token.get() && (hasSignedIn() || !isTokenRejected());
}

/**
 * Whether a new token may read all that the old one could. Only then may the page stay, to keep
 * unsaved edits, as when a token has expired.
 * @param {Rights} rights
 */
export function readsAsMuch(rights) {
  const old = acceptedRights();
  return rights.role === "admin" || (old?.role === "application" && prefixesOf(old).every((prefix) => reaches(rights, prefix)));
}

/**
 * Loads the page again with another token. Only this is sure to end every stream, and to remove
 * all that the old token has read.
 * @param {string} text
 * @param {Rights} rights
 */
export function reloadWith(text, rights) {
  // The link may name a key that only the old token may see.
  const [view] = location.hash.split("/");
  if (!reaches(rights, linkedKey() ?? "")) history.replaceState(null, "", view);
  token.setForNextLoad(text);
  location.reload();
}

/** @param {Rights} rights */
function prefixesOf({ prefixes = [], read_prefixes: readPrefixes = [] }) {
  const all = [...prefixes, ...readPrefixes];
  return all.length === 0 ? [""] : all;
}

/**
 * @param {Rights} rights
 * @param {string} key
 */
function reaches(rights, key) {
  return prefixesOf(rights).some((prefix) => key.startsWith(prefix));
}
