// Suggests existing names while the user types one.

import { isRequestError, listKeys } from "../api.js";
import { $ } from "../dom.js";
import { mayRead, ownPrefixes } from "../rights.js";
import { folderOf } from "./parts.js";

/** @import { Kind } from "./dialog.js" */

/** How many entries of a folder are suggested. The browser picks those that match the text. */
const MAX_ENTRIES = 200;

/**
 * The folder whose entries are suggested, or are being read.
 * @type {string | null}
 */
let listed = null;

export function forgetSuggestions() {
  listed = null;
}

/**
 * @param {string} text
 * @param {Kind} kind
 */
export async function suggestFor(text, kind) {
  const folder = folderOf(text);
  if (folder === listed) return;
  listed = folder;
  const names = mayRead(folder) ? await namesIn(folder, kind) : ownPrefixes();
  if (folder === listed) $("pair-suggestions")?.replaceChildren(...names.map((name) => new Option("", name)));
}

/**
 * @param {string} folder
 * @param {Kind} kind
 */
async function namesIn(folder, kind) {
  try {
    /** @type {{prefixes: {prefix: string}[], items: {key: string}[]}} */
    const page = await listKeys({ prefix: folder, delimiter: "/", limit: MAX_ENTRIES, contains: "", inValues: false, cursor: "" });
    const folders = page.prefixes.map(({ prefix }) => prefix);
    return kind === "folder" ? folders : [...folders, ...page.items.map(({ key }) => key)];
  } catch (error) {
    if (!isRequestError(error)) throw error;
    return []; // The user can still type the name, and the preview reports a lasting error.
  }
}
