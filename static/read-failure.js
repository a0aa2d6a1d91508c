// The message of a failed read. It goes when a later read succeeds.

import { $, showMessage } from "./dom.js";

/** @param {string} id The element for the message. Other messages there, such as "Saved", are left alone. */
export function failureMessage(id) {
  let shown = "";
  return {
    /** @param {string} text */
    show(text) {
      shown = text;
      showMessage(id, "bad", text);
    },
    clear() {
      if ($(id)?.textContent === shown) showMessage(id, "none", "");
    },
  };
}
