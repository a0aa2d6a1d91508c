// Shows a key with its value as text, JSON or hex.

import { $, onClick, setText } from "../dom.js";
import { copyText, download, toBase64 } from "./copy.js";
import { showExpiry } from "./expiry.js";
import { editableText, formatsOf, needsMask, present } from "./formats.js";
import { showLastChange } from "./history.js";
import { showKey, showText } from "./names.js";
import { showPart } from "./panel.js";
import { isReservedForHolder, showTies } from "./ties.js";
import { mayWrite, onRights, reaches } from "../rights.js";
import { serial, size } from "../text.js";
import { followSwitch } from "../values/masks.js";

const FORMATS = ["text", "json", "hex"];

/**
 * The selected key as `readKey` returned it, or null. It is just {key} if the key is missing or could not be read.
 * `current.isOutdated` means that the key must be read again.
 */
let current = null;
let formats = null;
/** Whether the user has pressed "Reveal". It applies to one version of one key, while that is shown. */
let isRevealed = false;

export function startValue(showMessage) {
  for (const format of FORMATS) $(`as-${format}`).addEventListener("change", () => showAs(format));
  const copy = async (text, message) => {
    try {
      await copyText(text);
      showMessage("ok", message);
    } catch (error) {
      showMessage("warn", error.message);
    }
  };
  onClick("copy-key", () => copy(current.key, "Name copied to the clipboard."));
  onClick("copy-value", () => {
    if (formats.text === null) copy(toBase64(current.bytes), "Value copied as base64.");
    else copy(formats.text, "Value copied to the clipboard.");
  });
  onClick("download", () => download(current.key, current.bytes));
  onClick("reveal", () => setRevealed(!isRevealed));
  addEventListener("hashchange", () => setRevealed(false));
  onRights(offerActions);
}

function setRevealed(now) {
  if (now === isRevealed) return;
  isRevealed = now;
  showAs(chosenFormat());
}

function chosenFormat() {
  return FORMATS.find((format) => $(`as-${format}`).checked);
}

/** Hides the buttons for what the token may not do with the current key. */
function offerActions() {
  if (current === null) return;
  $("delete").hidden = !mayWrite(current.key);
  for (const id of ["edit", "edit-hint"]) $(id).hidden = $("delete").hidden || isReservedForHolder(current);
  const isPermanent = !current.expiresAt && !current.lease && !current.lock;
  // To POST /copy, a name that ends with a slash means the whole folder.
  for (const id of ["key-copy", "key-compare"]) $(id).hidden = !isPermanent || current.key.endsWith("/");
  $("key-rename").hidden = $("key-copy").hidden || !mayWrite(current.key);
  for (const id of ["to-history", "no-value-history"]) $(id).hidden = !reaches(current.key);
  $("no-value-action").hidden = $("no-value-action").textContent === "Create it" && !mayWrite(current.key);
}

export function currentItem() {
  return current;
}

/** Shows a key. Showing the same key again keeps the format and the scroll position. */
export function showValue(found) {
  const chosen = chosenFormat();
  const keepsFormat = current?.key === found.key && current.bytes !== undefined && chosen !== formats.best;
  const scrolled = current?.key === found.key ? $("value-text").scrollTop : 0;
  isRevealed &&= current.key === found.key && current.revision === found.revision;
  current = found;
  formats = formatsOf(found.bytes);
  showKey($("value-title"), found.key);
  setText("meta-revision", serial(found.revision));
  setText("meta-created", serial(found.created));
  setText("meta-version", serial(found.version));
  setText("meta-size", size(found.bytes.length));
  setText("meta-flags", found.flags ?? "");
  $("meta-flags").parentNode.hidden = !found.flags;
  showLastChange(found);
  showTies(found);
  offerActions();
  const isPossible = { text: formats.text !== null, json: formats.isJson, hex: true };
  for (const format of FORMATS) $(`as-${format}`).disabled = !isPossible[format];
  const format = keepsFormat && isPossible[chosen] ? chosen : formats.best;
  $(`as-${format}`).checked = true;
  showAs(format);
  showExpiry(found);
  const { reason } = editableText(formats);
  setText("edit", reason ? "Replace…" : "Edit");
  setText("edit-hint", reason ? `${reason} You can only replace the whole value.` : "");
  setText("copy-value", formats.text === null ? "Copy as base64" : "Copy value");
  showPart("value-view");
  $("value-text").scrollTop = scrolled;
}

function showAs(format) {
  const { key } = current;
  const isEmpty = current.bytes.length === 0;
  $("value-text").classList.toggle("hex", format === "hex");
  $("value-text").hidden = isEmpty;
  followSwitch($("value-text"), () => {
    const { shown, note } = present(key, formats, format, isRevealed);
    $("reveal").hidden = isEmpty || !needsMask(key, formats);
    setText("reveal", isRevealed ? "Hide" : "Reveal");
    showText($("value-text"), shown);
    setText("value-hint", isEmpty ? "The value is empty." : note);
  });
  $("value-text").scrollTop = 0;
}

export function showNoValue(key, text, action) {
  setRevealed(false);
  current = { key };
  showKey($("no-value-title"), key);
  setText("no-value-text", text);
  setText("no-value-action", action);
  offerActions();
  showPart("no-value");
}

export function showNoKey() {
  setRevealed(false);
  current = null;
  showPart("no-key");
}

export function showLoading(key) {
  showKey($("loading-title"), key);
  showPart("loading");
}

export function showCurrent() {
  showPart(currentPart());
}

export function isCurrentVisible() {
  return !$(currentPart()).hidden;
}

function currentPart() {
  if (current === null) return "no-key";
  return current.bytes === undefined ? "no-value" : "value-view";
}
