// What the user has entered in a row of a folder's table, and what saving that row would do.

import { bytesOf, listValues } from "../api.js";
import { breakage } from "../keys/json.js";

/**
 * A key, as a listing has it.
 * @typedef {object} Item
 * @property {string} key
 * @property {number} revision
 * @property {string} [value] Absent if the value is not text, or is too long for the listing.
 * @property {string} [value_base64]
 * @property {number} [size_bytes] Only in a listing with `keys_only`.
 * @property {string | null} expires_in
 * @property {number} [lease]
 * @property {boolean} [lock]
 */

/**
 * A row while the table is edited.
 * @typedef {object} Entry
 * @property {string} name The key without the folder's prefix.
 * @property {Item | null} stored The key as the user has seen it. Null for a new key.
 * @property {string | null} typed Null until the user types, or presses "Keep mine". So a field
 *   cannot alter a value just by showing it.
 * @property {boolean} isTouched Whether the user has typed. Until then, a secret is masked.
 * @property {boolean} isDeleted
 * @property {{theirs: Item | null} | null} conflict Set until the user chooses between the two
 *   values. `theirs` is null if the key was deleted.
 */

/** The longest value that the table shows. A listing offers no more without sending all values whole. */
export const MAX_VALUE_BYTES = 1024;

/** Control characters other than tabs and line breaks. A text field would change or hide them. */
const CONTROLS = /[^\P{Cc}\t\n]/u;

/**
 * @param {string} name
 * @param {Item | null} stored
 * @returns {Entry}
 */
export function newEntry(name, stored) {
  return { name, stored, typed: null, isTouched: false, isDeleted: false, conflict: null };
}

/** @param {Entry} entry */
export function textOf({ typed, stored }) {
  return typed ?? stored?.value ?? "";
}

/**
 * Whether the row has only a link to its value, and so cannot write that value.
 * @param {Entry} entry
 */
export function lacksText({ typed, stored }) {
  return typed === null && stored !== null && whyNoField(stored) !== "";
}

/**
 * Returns what saving would do to the key. Empty if the row is not sent.
 * @param {Entry} entry
 * @returns {"add" | "change" | "delete" | ""}
 */
export function actionOf({ name, stored, typed, isDeleted }) {
  if (isDeleted) return stored === null ? "" : "delete";
  if (stored === null) return name || typed ? "add" : "";
  return typed === null || typed === stored.value ? "" : "change";
}

/**
 * Whether saving would write the row's text.
 * @param {Entry} entry
 */
export function isWritten(entry) {
  return !entry.isDeleted && actionOf(entry) !== "";
}

/** @param {Entry} entry */
export function breaksJson(entry) {
  return isWritten(entry) && breakage(entry.stored?.value ?? "", textOf(entry)) !== "";
}

/**
 * Returns why the table cannot change a key. Empty for an ordinary key.
 * @param {Item | null} item
 */
export function tieOf(item) {
  if (item?.lock) return "lock";
  return item?.lease || item?.expires_in ? "expires" : "";
}

/**
 * Returns a key with its whole value. Never reads stale data, which could lack the user's earlier attempt.
 * @param {string} key
 * @returns {Promise<Item | null>}
 */
export async function readItem(key) {
  const [first] = (await listValues({ prefix: key, stale: false, limit: 1 })).items;
  return first?.key === key ? first : null;
}

/**
 * @param {Item} item
 * @returns {number}
 */
export function sizeOf(item) {
  return item.size_bytes ?? bytesOf(item)?.length ?? 0;
}

/**
 * Returns why a value gets no field. Empty if it gets one.
 * @param {Item} item
 */
export function whyNoField(item) {
  if (sizeOf(item) > MAX_VALUE_BYTES) return "Long value";
  if (item.value === undefined) return "Binary value";
  return CONTROLS.test(item.value) ? "Value with control characters" : "";
}
