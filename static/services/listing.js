// Lists the records and stopping marks of all services, or other keys, as far as the token may read them.

import { getJson, READ_TIMEOUT_MS } from "../api.js";
import { mayRead, ownPrefixes } from "../rights.js";
import { SERVICES_PREFIX } from "./records.js";

/** @import { Item } from "./records.js" */

/** The most that a node sends in one page. */
const KEYS_PER_PAGE = 1000;

/**
 * Returns the parts of a prefix that the token may list. There may be none.
 * @param {string} prefix
 * @returns {string[]}
 */
export function readablePrefixes(prefix) {
  if (mayRead(prefix)) return [prefix];
  return ownPrefixes().filter((/** @type {string} */ own) => own.startsWith(prefix));
}

/** @param {{isStale: boolean}} options A stale read does not ask the leader. */
export function listRecords({ isStale }) {
  return listReadable(SERVICES_PREFIX, { contains: "/lock/" }, isStale);
}

/**
 * Returns the keys under a prefix that the token may read.
 * @param {string} prefix
 * @param {Record<string, string>} parameters Further parameters of the listing.
 * @returns {Promise<Item[]>}
 */
export async function listReadable(prefix, parameters, isStale = false) {
  const listings = await Promise.all(readablePrefixes(prefix).map((each) => listUnder(each, parameters, isStale)));
  // The prefixes of a token may overlap, so a key can be in several listings.
  return [...new Map(listings.flat().map((item) => [item.key, item])).values()];
}

/**
 * @param {string} prefix
 * @param {Record<string, string>} parameters
 * @param {boolean} isStale
 * @returns {Promise<Item[]>}
 */
async function listUnder(prefix, parameters, isStale) {
  const query = new URLSearchParams({ prefix, ...parameters, limit: String(KEYS_PER_PAGE) });
  if (isStale) query.set("stale", "true");
  const items = [];
  for (;;) {
    const page = await getJson(`kv?${query}`, AbortSignal.timeout(READ_TIMEOUT_MS));
    items.push(...page.items);
    if (page.next_cursor === null) return items;
    query.set("cursor", page.next_cursor);
  }
}
