// Removes the messages that ask for a token, in all views, once the user has entered another token.

import { token } from "./api.js";
import { showMessage } from "./dom.js";

/**
 * Maps each text that asks for a token to the token that the page had at that time, or to "".
 * @type {Map<string, string>}
 */
const requests = new Map();

/**
 * Returns `text`. A message that ends with this text is removed when the token changes.
 * @param {string} text
 */
export function untilNextToken(text) {
  requests.set(text, token.get());
  return text;
}

token.onSet(() => {
  for (const [text, refused] of requests) {
    if (refused === token.get()) continue;
    for (const message of document.querySelectorAll(".message")) {
      if (message.textContent.endsWith(text)) showMessage(message.id, "none", "");
    }
  }
});
