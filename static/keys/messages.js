// Messages beside the tree or the value. A request that fails with 401 is retried when the user enters a token.

import { changeFailure, ErrorResponse, isOutcomeUnknown, isUnauthorized, token } from "../api.js";
import { showMessage } from "../dom.js";
import { hasSignedIn } from "../rights.js";
import { askForToken, askToSignIn, rejectionText } from "../token.js";
import { untilNextToken } from "../token-requests.js";

/** After a write with an unknown outcome, no message may claim that nothing was changed. */
export const EARLIER_SAVE = "Your earlier save may have taken effect.";
export const EARLIER_DELETE = "Your earlier delete may have taken effect.";

/** Maps a place to the view that has nothing to show if a read for that place is refused. */
const VIEW_OF = { tree: "keys", recent: "recent", locks: "locks", services: "services" };

/** Maps a place ("tree" or "value") to the request that waits for a token. */
const waiting = new Map();
let rejectedToken = "";

export function startMessages() {
  token.onSet(() => {
    if (token.get() === rejectedToken) return;
    const requests = [...waiting.values()];
    waiting.clear();
    requests.forEach((repeat) => repeat());
  });
}

/** Wraps `say(level, text)`, so that each message ends with `doubt`, a sentence about a write whose outcome is unknown. */
export function withDoubt(say, doubt) {
  return (level, text) => say(level === "bad" ? level : "warn", `${text} ${doubt}`.trim());
}

/** Shows a message beside the value. */
export function showAtValue(level, text) {
  showMessage("value-message", level, text);
}

/** Returns the message for a failed read. `repeat` retries the read. */
export function readFailure(error, place, repeat) {
  if (!isUnauthorized(error)) return error.message;
  return needsToken(error, place, repeat);
}

/** Returns the message for a failed write. `advice`: what to do if its outcome is unknown. */
export function writeFailure(error, advice, repeat) {
  if (isUnauthorized(error)) return needsToken(error, "value", repeat);
  const retry = !isOutcomeUnknown(error) && error.document.retryable ? " Try again in a moment." : "";
  return changeFailure(error, advice) + retry;
}

/** Whether a write failed because the key had changed. */
export function isConflict(error) {
  return error instanceof ErrorResponse && error.code === "precondition_failed";
}

/** Whether a read failed because the key does not exist. */
export function isNotFound(error) {
  return error instanceof ErrorResponse && error.code === "key_not_found";
}

function needsToken(error, place, repeat) {
  if (token.get() && token.get() !== error.sentToken) {
    // The user has entered another token since the request was sent.
    setTimeout(repeat); // A failed write still locks the panel.
    return "";
  }
  waiting.set(place, repeat);
  rejectedToken = token.get();
  // If a token expires, the view stays, because the user may be in the middle of an edit.
  if (place in VIEW_OF && !hasSignedIn()) {
    askToSignIn(VIEW_OF[place]);
    return "";
  }
  if (mayTakeFocus(place)) askForToken();
  if (rejectedToken) return untilNextToken(`${rejectionText()} Enter another one under Token.`);
  return untilNextToken("This needs your token: enter it under Token. It is in the file “token” in your client directory.");
}

/** The token field must not take the focus while the user works elsewhere. */
function mayTakeFocus(place) {
  const focused = document.activeElement ?? document.body;
  const allowed = place === "value" ? "#token-box, #key-panel" : "#token-box";
  return focused === document.body || focused.closest(allowed) !== null;
}
