// Shows values as text, JSON or hex, and makes them editable as text.

import { isJson, layOut, onOneLine } from "./json.js";
import { count, hexDump, size } from "../text.js";
import { isMasked, masked } from "../values/masks.js";
import { markEdges, MASK } from "../values/stand-ins.js";

/** Longest value that can be edited as text. Longer values make typing slow. */
const EDITABLE_BYTES = 256 * 1024;
/** How much of a value is shown. Much more text would slow the browser down. */
const SHOWN_BYTES = 64 * 1024;
/** The limit for the hex view: 1,024 lines. */
const HEX_SHOWN_BYTES = 16 * 1024;

/** Control characters. A text field would lose them. */
const CONTROLS = /[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f]/;

/**
 * Classifies a value. `text` is null if the value is not UTF-8. `isPlain` means text without control characters.
 * `best` is the format to show first.
 */
export function formatsOf(bytes) {
  const text = decode(bytes);
  const isPlain = text !== null && !CONTROLS.test(text);
  const json = text !== null && isJson(text);
  return { bytes, text, isPlain, isJson: json, best: json ? "json" : isPlain ? "text" : "hex" };
}

/** Whether the value has a secret that "Show secrets" does not show. */
export function needsMask(key, formats) {
  return isMasked(key, textOf(formats));
}

function textOf(formats) {
  return formats.text ?? new TextDecoder().decode(formats.bytes);
}

/** Returns {shown, note}. The note says how the shown text differs from the value. */
export function present(key, formats, format, isRevealed) {
  const text = textOf(formats);
  if (!isRevealed && isMasked(key, text)) return presentMasked(masked(key, text), format);
  if (format === "hex") return cutAt(hexDump(formats.bytes.subarray(0, HEX_SHOWN_BYTES)), HEX_SHOWN_BYTES, formats.bytes.length);
  if (format === "json") return presentJson(formats.text);
  const part = new TextDecoder("utf-8", { ignoreBOM: true }).decode(formats.bytes.subarray(0, SHOWN_BYTES), { stream: true });
  return cutAt(part === text ? markEdges(text) : part, SHOWN_BYTES, formats.bytes.length);
}

/** The text is masked before it is cut: half a URL would not be recognised. */
function presentMasked(text, format) {
  const note = "Secrets are masked. Edit, Copy and Download give the real value.";
  if (format === "hex") return { shown: MASK, note };
  const whole = format === "json" ? layOut(text, SHOWN_BYTES + 1).shown : markEdges(text);
  if (whole.length <= SHOWN_BYTES) return { shown: whole, note };
  return { shown: whole.slice(0, SHOWN_BYTES), note: `Only the start is shown. ${note}` };
}

function cutAt(shown, limit, all) {
  return { shown, note: all > limit ? `Only the first ${size(limit)} of ${size(all)} are shown. Download the value to see the rest.` : "" };
}

function presentJson(text) {
  const { shown, cut } = layOut(text, SHOWN_BYTES);
  const rest = cut ? `Only the first ${count(SHOWN_BYTES)} characters are shown.` : "The stored value has different white space.";
  return { shown, note: shown === text ? "" : `Formatted for reading. ${rest}` };
}

/** Saves the edited text without conversion. */
export const AS_TYPED = { restore: (text) => text, note: "" };

/**
 * Returns {text, restore, note}, or {reason} if the value cannot be edited as text.
 *
 * `restore` converts the edited text back to the stored format: CR LF line ends, or one-line JSON. `note` names the format.
 */
export function editableText(formats) {
  const { text, isPlain, bytes } = formats;
  if (!isPlain) return { reason: text === null ? "It is not text (UTF-8)." : "It has control characters." };
  if (bytes.length > EDITABLE_BYTES) return { reason: `It is longer than ${size(EDITABLE_BYTES)}.` };
  const json = formats.isJson ? editableJson(text) : null;
  if (json !== null) return json;
  if (!text.includes("\r")) return { text, ...AS_TYPED };
  if (!/[\r\n]/.test(text.replaceAll("\r\n", ""))) {
    return { text: text.replaceAll("\r\n", "\n"), restore: (edited) => edited.replaceAll("\n", "\r\n"), note: "Lines end in CR LF, as before." };
  }
  return { reason: "It has mixed line ends, which a text field would change." };
}

/** Like `editableText`, for one-line JSON. Returns null if the JSON has several lines or is too long when formatted. */
function editableJson(text) {
  const line = text.trimEnd();
  const { shown, cut } = layOut(line, EDITABLE_BYTES);
  if (cut || /[\r\n]/.test(line)) return null;
  const space = onOneLine(line, "") === line ? "" : " ";
  const restore = (edited) => (isJson(edited) ? onOneLine(edited, space) + text.slice(line.length) : edited);
  return { text: shown, restore, note: "Formatted for editing. It is saved on one line, as before." };
}

export function isEqual(one, other) {
  return one.length === other.length && one.every((byte, index) => byte === other[index]);
}

function decode(bytes) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
}
