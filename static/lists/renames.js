// Finds the renames that have moved keys into a folder. Going back would take back only their half in that folder.

import { listVersions } from "../api.js";
import { reaches } from "../rights.js";
import { count } from "../text.js";
import { quoted } from "../pairs/parts.js";

/** @typedef {{key: string, kind: string, revision: number, keys_in_revision: number | null}} Version */

/** Limits the requests of one search. */
const MAX_REQUESTS = 30;

const LOSS = "Going back may delete the only copy of a value.";

/**
 * Empty unless keys may have been renamed into the folder after this revision. Throws if a request fails.
 * @param {string} prefix
 * @param {number} since
 */
export async function renameWarning(prefix, since) {
  const budget = { left: MAX_REQUESTS };
  const inFolder = await versionsOf({ prefix, since }, budget);
  for (const [revision, versions] of Map.groupBy(inFolder, (version) => version.revision)) {
    const hasOtherKeys = (versions[0].keys_in_revision ?? Infinity) > versions.length;
    if (!hasOtherKeys || !versions.some(({ kind }) => kind === "put")) continue;
    const advice = `${LOSS} Undo that revision first.`;
    if (!reaches("")) return `Revision ${revision} has also changed keys in other folders, as a rename does. ${advice}`;
    const all = await versionsOf({ prefix: "", revision }, budget);
    const oldNames = all.filter(({ key, kind }) => kind === "delete" && !key.startsWith(prefix));
    if (oldNames.length === 0) continue;
    const more = oldNames.length > 1 ? ` and ${count(oldNames.length - 1)} more` : "";
    return `Revision ${revision} seems to have renamed ${quoted(oldNames[0].key)}${more} into this folder. ${advice}`;
  }
  return budget.left < 0 ? `There are too many changes to tell whether keys were renamed into this folder. ${LOSS}` : "";
}

/**
 * If the budget is used up, returns only the first versions, and leaves the budget below 0.
 * @param {object} query
 * @param {{left: number}} budget
 * @returns {Promise<Version[]>}
 */
async function versionsOf(query, budget) {
  const versions = [];
  let cursor = "";
  do {
    budget.left -= 1;
    if (budget.left < 0) break;
    const page = await listVersions({ ...query, cursor });
    versions.push(...page.versions);
    cursor = page.next_cursor;
  } while (cursor !== null);
  return versions;
}
