// Reads the records and stopping marks of all services that the token may read.

import { getJson, READ_TIMEOUT_MS } from "../api.js";
import { mayRead, ownPrefixes } from "../rights.js";
import { SERVICES_PREFIX } from "./records.js";

/** @import { Item } from "./records.js" */

/** The most that a node sends in one page. */
const KEYS_PER_PAGE = 1000;

/**
 * Returns the prefixes under which the token may list records. There may be none.
 * @returns {string[]}
 */
export function readablePrefixes() {
  if (mayRead(SERVICES_PREFIX)) return [SERVICES_PREFIX];
  return ownPrefixes().filter((/** @type {string} */ prefix) => prefix.startsWith(SERVICES_PREFIX));
}

/**
 * @param {{isStale: boolean}} options A stale read does not ask the leader.
 * @returns {Promise<Item[]>}
 */
export async function listRecords({ isStale }) {
  const listings = await Promise.all(readablePrefixes().map((prefix) => listUnder(prefix, isStale)));
  // The prefixes of a token may overlap, so a key can be in several listings.
  return [...new Map(listings.flat().map((item) => [item.key, item])).values()];
}

/**
 * @param {string} prefix
 * @param {boolean} isStale
 * @returns {Promise<Item[]>}
 */
async function listUnder(prefix, isStale) {
  const query = new URLSearchParams({ prefix, contains: "/lock/", limit: String(KEYS_PER_PAGE) });
  if (isStale) query.set("stale", "true");
  const items = [];
  for (;;) {
    const page = await getJson(`kv?${query}`, AbortSignal.timeout(READ_TIMEOUT_MS));
    items.push(...page.items);
    if (page.next_cursor === null) return items;
    query.set("cursor", page.next_cursor);
  }
}
