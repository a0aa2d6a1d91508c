// Shows a conflict: the stored value beside the user's own, line by line.

import { $, onClick, setText } from "../dom.js";
import { showTexts } from "./diff-table.js";
import { compareExpiries, expires, withFormExpiry } from "./expiry.js";
import { formatsOf } from "./formats.js";
import { showKey } from "./names.js";
import { focusInPanel, showPart } from "./panel.js";
import { showWarning } from "./ties.js";
import { size } from "../text.js";
import { followSwitch } from "../values/masks.js";

const TITLES_IF_GONE = { deleted: "Another client deleted this key", expired: "This key has expired", gone: "This key has expired, or was deleted" };

export function startConflict({ onOverwrite, onUseTheirs, onKeepEditing }) {
  onClick("overwrite", onOverwrite);
  onClick("use-theirs", onUseTheirs);
  onClick("keep-editing", onKeepEditing);
}

/**
 * Shows the stored key (`theirs`) beside the user's version (`mine`: {key, text, base}). `theirs` is null if the key was deleted.
 * `mayBeOwn` means that an earlier write from this tab may have caused the conflict.
 */
export function showConflict(theirs, mine, mayBeOwn) {
  showKey($("conflict-key"), mine.key);
  const base = mine.base === null ? "as a new key" : `from revision ${mine.base.revision}`;
  setText("mine-head", `Mine, ${base}`);
  setText("theirs-head", theirs === null ? `Theirs: ${endOf(mine)}` : `Theirs, revision ${theirs.revision}`);
  setText("conflict-title", titleOf(theirs, mine, mayBeOwn));
  setText("overwrite", theirs === null ? `Create it again${withFormExpiry(mine, null) === null ? "…" : ""}` : "Overwrite theirs");
  setText("use-theirs", theirs === null ? "Discard mine" : "Use theirs");
  showWarning($("conflict-warning"), theirs, mine.keepsExpiry);
  setText("conflict-expiry", compareExpiries(theirs, mine));
  $("conflict-expiry").hidden = $("conflict-expiry").textContent === "";
  showDiff(theirs, mine);
  showPart("conflict");
  focusInPanel($("keep-editing"));
}

function titleOf(theirs, mine, mayBeOwn) {
  if (mayBeOwn) return "Your earlier attempt may have succeeded";
  if (theirs === null) return TITLES_IF_GONE[endOf(mine)];
  return mine.base === null ? "This key already exists" : "Another client changed this key";
}

/** Says why a key is gone. Only the watch knows for sure, and it may have been interrupted. */
function endOf({ base, lastEvent }) {
  if (lastEvent === "delete") return "deleted";
  if (lastEvent === "expire" || (!lastEvent && base?.expiresAt && base.expiresAt <= Date.now())) return "expired";
  return expires(base) ? "gone" : "deleted";
}

function showDiff(theirs, mine) {
  const text = theirs === null ? "" : formatsOf(theirs.bytes).text?.replaceAll("\r\n", "\n");
  if (text === undefined) {
    setText("conflict-hint", `Their value is not text (${size(theirs.bytes.length)}), so it cannot be compared.`);
    followSwitch($("diff"), () => $("diff").replaceChildren());
    return;
  }
  const difference = showTexts($("diff"), mine.key, [theirs === null ? null : text, mine.text]);
  setText("conflict-hint", difference || "Only white space or the expiry differs.");
}
