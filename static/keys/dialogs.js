// The dialog that asks before something is lost. The safe button has the focus, and Escape also gives the safe answer.

import { $, setText } from "../dom.js";
import { showKey } from "./names.js";

export function confirmDelete(key, revision) {
  return ask("Delete this key?", key, `It is deleted only if it is still at revision ${revision}.`, "Cancel", "Delete");
}

export function confirmDiscard(key) {
  return ask("Discard your changes?", key || "a new key", "They are not saved.", "Keep editing", "Discard");
}

function ask(title, key, text, no, yes) {
  const dialog = $("question");
  setText("question-title", title);
  showKey($("question-key"), key);
  setText("question-text", text);
  setText("answer-no", no);
  setText("answer-yes", yes);
  const listeners = new AbortController();
  dialog.showModal();
  return new Promise((resolve) => {
    const end = (answer) => {
      listeners.abort();
      resolve(answer);
    };
    const onSubmit = (event) => {
      event.preventDefault();
      dialog.close();
      // If nothing had the focus before, the closed dialog would keep it until the next frame.
      if (dialog.contains(document.activeElement)) document.activeElement.blur();
      end(event.submitter?.value === "yes");
    };
    dialog.addEventListener("submit", onSubmit, { signal: listeners.signal });
    // A late "close" event may belong to the last time that the dialog was open.
    dialog.addEventListener("close", () => dialog.open || end(false), { signal: listeners.signal });
  });
}
