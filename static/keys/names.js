// Orders keys, labels them, and makes invisible characters visible.

import { element } from "../dom.js";
import { WHITE_SPACE, withMasks } from "../values/stand-ins.js";

/** Characters that are invisible, look like a blank, or change the direction of the text around them; and stand-ins. */
const INVISIBLE =
  /[\0-\x08\x0b-\x1f\x7f-\xa0\xad\u034f\u061c\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2000-\u200f\u2028-\u202f\u205f-\u206f\u3000\u3164\p{Surrogate}\ufeff\uffa0\ufff9-\ufffb\u{e0000}-\u{e0fff}]/gu;
/** INVISIBLE, plus a space at either end of a key, or at the end of a folder's name. */
const INVISIBLE_IN_KEYS = new RegExp(`${INVISIBLE.source}|^ | $| (?=/)`, "gu");
/** How many invisible characters per text are shown as code points. The rest are shown as U+FFFD. */
const MAX_MARKS = 500;

/** Compares keys by their UTF-8 bytes, like the nodes. JavaScript would compare UTF-16. */
export function compareKeys(one, other) {
  const length = Math.min(one.length, other.length);
  for (let index = 0; index < length; index += 1) {
    const [a, b] = [one.charCodeAt(index), other.charCodeAt(index)];
    if (a !== b) return rank(a) - rank(b);
  }
  return one.length - other.length;
}

/** Sorts UTF-16 surrogates last, because they encode the highest code points. */
function rank(unit) {
  if (unit >= 0xe000) return unit - 0x800;
  return unit >= 0xd800 ? unit + 0x2000 : unit;
}

function codeOf(character) {
  return `U+${character.codePointAt(0).toString(16).toUpperCase().padStart(4, "0")}`;
}

function whiteSpaceFor(character) {
  return WHITE_SPACE.find(({ standIn }) => standIn === character);
}

function markOf(character) {
  const space = whiteSpaceFor(character);
  if (space === undefined) return element("span", "code-point", codeOf(character));
  return Object.assign(element("span", "code-point white-space", space.symbol), { title: space.name });
}

/** Replaces invisible characters with code points ("U+202E"), for use in attributes. */
export function spelledOut(text) {
  return withMasks(text).replace(INVISIBLE, (character) => whiteSpaceFor(character)?.symbol ?? ` ${codeOf(character)} `);
}

/** Shows a text in an element: invisible characters as highlighted code points, stand-ins as masks and symbols. */
export function showText(node, withStandIns, invisible = INVISIBLE) {
  const text = withMasks(withStandIns);
  if (text.search(invisible) < 0) {
    if (node.childElementCount || node.textContent !== text) node.textContent = text;
    return;
  }
  const parts = [];
  let shownUpTo = 0;
  for (const match of text.matchAll(invisible)) {
    if (parts.length >= 2 * MAX_MARKS) break;
    parts.push(text.slice(shownUpTo, match.index), markOf(match[0]));
    shownUpTo = match.index + match[0].length;
  }
  parts.push(text.slice(shownUpTo).replace(invisible, "\ufffd"));
  node.replaceChildren(...parts);
}

/** Returns a new element that shows `text` as `showText` does. */
export function textIn(name, text, className = "") {
  const node = element(name, className);
  showText(node, text);
  return node;
}

export function showKey(node, text) {
  showText(node, text, INVISIBLE_IN_KEYS);
}

/**
 * Returns a row's label. `isName` is false for a placeholder such as "(empty name)/".
 *
 * In a folder, the label omits the folder's prefix. In search results (no `delimiter`), it is the whole key.
 */
export function rowLabel(entry, { prefix, delimiter }) {
  const text = delimiter ? entry.name.slice(prefix.length) : entry.name;
  if (text === "") return { text: "(same name as the folder)", isName: false };
  if (entry.isFolder && text === "/") return { text: "(empty name)/", isName: false };
  return { text, isName: true };
}
