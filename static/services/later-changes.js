// Finds the keys of a save that have changed again.
//
// It lists the keys, because the history may not keep them.

import { listReadable } from "./listing.js";

/** @import { Save } from "./remarks.js" */

export class LaterChanges {
  /**
   * The result of the last call of `check`.
   * @type {string[]}
   */
  keys = [];
  #save;
  /**
   * The saved keys that a listing has shown. If one of them is missing later, it was deleted.
   * @type {Set<string>}
   */
  #seen = new Set();

  /** @param {Save} save */
  constructor(save) {
    this.#save = save;
  }

  /**
   * Throws if a request fails.
   * @param {string[]} readPrefixes Keys that no service reads are not worth a listing.
   */
  async check(readPrefixes) {
    const { keys, revision } = this.#save;
    const prefixes = new Set(readPrefixes.flatMap((prefix) => this.#partToList(prefix) ?? []));
    const listings = await Promise.all([...prefixes].map((prefix) => listReadable(prefix, { keys_only: "true" })));
    const saved = new Set(keys);
    const permanent = listings.flat().filter((item) => !(item.expires_in || item.lease || item.lock));
    // The delete of a folder has no list of keys. It concerns every key in that folder.
    const items = permanent.filter(({ key }) => saved.size === 0 || saved.has(key));
    const present = new Set(items.map(({ key }) => key));
    const written = items.filter((item) => (item.revision ?? 0) > revision).map(({ key }) => key);
    const deleted = [...this.#seen].filter((key) => !present.has(key));
    this.keys = [...new Set([...written, ...deleted])];
    for (const key of present) this.#seen.add(key);
  }

  /**
   * Returns a narrow prefix with all that the save has changed under `readPrefix`, or null.
   * @param {string} readPrefix
   */
  #partToList(readPrefix) {
    const { keys, prefix = "" } = this.#save;
    const own = keys.filter((key) => key.startsWith(readPrefix));
    if (keys.length > 0 && own.length === 0) return null;
    const savedPrefix = keys.length > 0 ? commonFolder(own) : prefix;
    if (savedPrefix.startsWith(readPrefix)) return savedPrefix;
    return readPrefix.startsWith(savedPrefix) ? readPrefix : null;
  }
}

/**
 * Returns the deepest folder with all these keys. For a single key, returns that key.
 * @param {string[]} keys
 */
function commonFolder(keys) {
  let [folder] = keys;
  for (const key of keys) {
    while (!key.startsWith(folder)) folder = folder.slice(0, folder.slice(0, -1).lastIndexOf("/") + 1);
  }
  return folder;
}
