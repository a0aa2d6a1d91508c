// Returns a key to an earlier revision: shows what would change, asks, and then writes exactly that.

import { bytesOf, changeFailure, isRequestError, undoKey } from "../api.js";
import { $ } from "../dom.js";
import { confirmPutBack, enteredNote } from "./dialogs.js";
import { compareValues } from "./diff-table.js";
import { readFailure } from "./messages.js";
import { count } from "../text.js";

let isBusy = false;

/** Returns whether the key was written. `say(level, text)` shows the outcome. */
export async function putBack(key, at, say) {
  if (isBusy) return false;
  isBusy = true;
  let isSent = false;
  try {
    say("none", "");
    const { changes, plan } = await undoKey(key, { at, dry_run: true });
    if (changes.length === 0) {
      say("none", "The key already is as it was then.");
      return false;
    }
    if ($("question").open || !(await confirmPutBack(key, changes[0].action, preview(changes[0])))) return false;
    isSent = true;
    const { revision, deleted } = await undoKey(key, { at, if_plan: plan }, enteredNote());
    say("ok", `${deleted ? "Deleted" : "Put back"} at revision ${count(revision)}.`);
    return true;
  } catch (error) {
    if (!isRequestError(error)) throw error;
    say("bad", isSent && error.status !== 401 ? changeFailure(error, "Look at the history.") : readFailure(error, "put-back", () => {}));
    return false;
  } finally {
    isBusy = false;
  }
}

/** Fills the dialog's table, and returns a summary. */
function preview(change) {
  const [now, then] = [bytesOf(change, "previous_value"), bytesOf(change)];
  const sides = [
    { head: change.action === "add" ? "Now: deleted" : "Now", bytes: now },
    { head: change.action === "delete" ? "Afterwards: deleted" : "Afterwards", bytes: then },
  ];
  const summary = compareValues($("question-diff"), ...sides);
  return now === null && then === null ? "The values are too long to be compared." : summary;
}
