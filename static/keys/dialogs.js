// The dialog that confirms deleting a key or discarding edits. Cancelling is the default.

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
      // The closed dialog may keep the focus until the next frame.
      if (dialog.contains(document.activeElement)) document.activeElement.blur();
      end(event.submitter?.value === "yes");
    };
    dialog.addEventListener("submit", onSubmit, { signal: listeners.signal });
    // If the dialog is open, this is a late "close" event from the previous question.
    dialog.addEventListener("close", () => dialog.open || end(false), { signal: listeners.signal });
  });
}
