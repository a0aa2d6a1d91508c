// Shows a conflict: the stored value beside the user's own, line by line.

import { $, onClick, setText } from "../dom.js";
import { compareValues, showTexts } from "./diff-table.js";
import { compareExpiries, expires, withFormExpiry } from "./expiry.js";
import { formatsOf } from "./formats.js";
import { showKey } from "./names.js";
import { focusInPanel, showPart } from "./panel.js";
import { isReservedForHolder, showWarning } from "./ties.js";
import { size } from "../text.js";
import { followSwitch } from "../values/masks.js";

const TITLES_IF_GONE = { deleted: "Another client deleted this key", expired: "This key has expired", gone: "This key has expired, or was deleted" };

export function startConflict({ onOverwrite, onUseTheirs, onKeepEditing }) {
  onClick("overwrite", onOverwrite);
  onClick("use-theirs", onUseTheirs);
  onClick("keep-editing", onKeepEditing);
}

/**
 * Shows the stored key (`theirs`) beside the user's version (`mine`: {key, text, bytes, isUntouched, base}). `theirs` is null if the key was deleted.
 * `mayBeOwn` means that an earlier write from this tab may have caused the conflict.
 */
export function showConflict(theirs, mine, mayBeOwn) {
  showKey($("conflict-key"), mine.key);
  const base = mine.base === null ? "as a new key" : `from revision ${mine.base.revision}`;
  const mineHead = mine.isUntouched ? `Mine: the untouched value ${base}` : `Mine, ${base}`;
  const theirsHead = theirs === null ? `Theirs: ${endOf(mine)}` : `Theirs, revision ${theirs.revision}`;
  const isHeld = theirs !== null && isReservedForHolder(theirs);
  setText("mine-head", mineHead);
  setText("theirs-head", theirsHead);
  setText("conflict-title", titleOf(theirs, mine, mayBeOwn));
  setText("overwrite", theirs === null ? `Create it again${withFormExpiry(mine, null) === null ? "…" : ""}` : "Overwrite theirs");
  $("overwrite").hidden = isHeld;
  setText("use-theirs", theirs === null ? "Discard mine" : "Use theirs");
  showWarning($("conflict-warning"), theirs, mine.keepsExpiry);
  setText("conflict-expiry", isHeld ? "" : compareExpiries(theirs, mine));
  $("conflict-expiry").hidden = $("conflict-expiry").textContent === "";
  if (mine.isUntouched) showUntouched(mine.key, { head: theirsHead, bytes: theirs?.bytes ?? null }, { head: mineHead, bytes: mine.bytes });
  else showDiff(theirs, mine);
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

/** The editor's field is empty, but a save would write the value that the editor could not show. */
function showUntouched(key, ...sides) {
  const summary = compareValues($("diff").parentNode, key, ...sides);
  setText("conflict-hint", `You have entered no value, so yours is the one that was stored when you began. ${summary}`.trim());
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
