// Finds the keys that a large folder has beyond the rows of its table.

import { listValues } from "../api.js";
import { listedPrefix } from "../keys/scope.js";
import { MAX_VALUE_BYTES, newEntry } from "./entries.js";
import { variableOf } from "./warnings.js";

/** @import { Draft } from "./draft.js" */
/** @import { Entry } from "./entries.js" */

/** Searching more keys would keep the user waiting for too long. */
export const MAX_SEARCHED_KEYS = 100_000;
const KEYS_PER_PAGE = 1000;

/**
 * Returns an entry for each key without a row that one of these names may mean, or null if the
 * folder has too many keys to search. Throws if a request fails.
 * @param {Draft} draft
 * @param {string[]} names
 * @returns {Promise<Entry[] | null>}
 */
export async function unlistedEntries(draft, names) {
  if (draft.cursor === null || names.length === 0) return [];
  const wanted = new Set(names.map(likenessOf));
  const listed = new Set([...draft.rows.keys()].flatMap(({ stored }) => stored?.key ?? []));
  const query = { prefix: listedPrefix(draft.prefix), limit: KEYS_PER_PAGE, keys_only: true, values_up_to: MAX_VALUE_BYTES };
  const entries = [];
  let { cursor } = draft;
  for (let searched = 0; searched < MAX_SEARCHED_KEYS; searched += KEYS_PER_PAGE) {
    const page = await listValues({ ...query, cursor });
    for (const item of page.items) {
      const name = item.key.slice(draft.prefix.length);
      if (wanted.has(likenessOf(name)) && !listed.has(item.key)) entries.push(newEntry(name, item));
    }
    if (page.next_cursor === null) return entries;
    cursor = page.next_cursor;
  }
  return null;
}

/**
 * Returns the same text for all spellings of a name, such as db/host, DB_HOST and db__host.
 * @param {string} name
 */
function likenessOf(name) {
  return (variableOf(name) || name).replaceAll(/[_/:]/g, "");
}
