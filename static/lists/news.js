// Tells when the log of changes is out of date. The log itself stays, so that nothing moves while somebody reads it.

import { hasChangesSince, isRequestError } from "../api.js";
import { $ } from "../dom.js";

const SHORTEST_PAUSE_MS = 1000;
const LONGEST_PAUSE_MS = 20_000;
/** A check searches the whole prefix. The pause is this many times as long as the check, which limits the load on the node. */
const PAUSE_FACTOR = 20;

/** The `filter` of the log, and the `revision` up to which it is complete. Null while there is nothing to check. */
let log = null;
/** The node's commit index at the last check. */
let checkedIndex = null;
let nextCheckAt = 0;

/** Starts to look for changes that a log lacks. With null, stops. */
export function lookForNews(shown) {
  log = shown;
  checkedIndex = null;
  $("recent-new").hidden = true;
}

/** Called with each state of the cluster. Asks the node only if it has committed something since the last check. */
export async function checkForNews({ status }) {
  if (log === null || $("recent").hidden || status.commit_index === checkedIndex || performance.now() < nextCheckAt) return;
  const [checked, startedAt] = [log, performance.now()];
  nextCheckAt = Infinity;
  try {
    const hasNews = await hasChangesSince(checked.filter, checked.revision);
    if (log !== checked) return;
    checkedIndex = status.commit_index;
    if (!hasNews) return;
    log = null;
    $("recent-new").hidden = false;
  } catch (error) {
    if (!isRequestError(error)) throw error;
  } finally {
    const pause = PAUSE_FACTOR * (performance.now() - startedAt);
    nextCheckAt = performance.now() + Math.min(Math.max(pause, SHORTEST_PAUSE_MS), LONGEST_PAUSE_MS);
  }
}
