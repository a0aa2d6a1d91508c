// The button "Forget" in the row of a lost or crashed instance.

import { changeFailure, deleteKey, isRequestError, isUnauthorized } from "../api.js";
import { isConflict, readFailure } from "../keys/messages.js";
import { spelledOut } from "../keys/names.js";
import { smallButton } from "../lists/parts.js";

/** @typedef {{key: string, revision?: number}} Trace */

/**
 * @param {string} instance
 * @param {Trace[]} traces
 * @param {(problem: string) => void} onEnd Gets an empty text after a success.
 */
export function forgetButton(instance, traces, onEnd) {
  let isBusy = false; // A disabled button would lose the focus.
  const button = smallButton("Forget", async () => {
    if (isBusy) return;
    isBusy = true;
    const problem = await forget(traces);
    isBusy = problem === ""; // After a success, the row stays until the next read.
    onEnd(problem);
  });
  button.setAttribute("aria-label", `Forget: ${spelledOut(instance)}`);
  return button;
}

/** @param {Trace[]} traces */
async function forget(traces) {
  for (const trace of traces) {
    try {
      await deleteKey(trace.key, trace.revision, "");
    } catch (error) {
      if (!isRequestError(error)) throw error;
      if (isUnauthorized(error)) return readFailure(error, "forget", () => {});
      if (!isConflict(error)) return changeFailure(error, "Look at the list.");
      // A further key may just have expired, or a successor may have deleted it.
      if (trace === traces[0]) return "Nothing was forgotten, because the service has just changed. Look at the list.";
    }
  }
  return "";
}
