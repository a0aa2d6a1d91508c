// The elements of the tree's rows.

import { element, setText } from "../dom.js";
import { rowLabel, showKey, spelledOut, textIn } from "./names.js";
import { keyCount, shortSize } from "../text.js";
import { followSwitch, masked } from "../values/masks.js";
import { markEdges } from "../values/stand-ins.js";

/** Indentation stops growing at this depth. */
const MAX_INDENT_LEVELS = 14;
/** How many characters of a value are shown before a match. A phone has room for about 14 in all. */
const CHARACTERS_BEFORE_MATCH = 4;

/** The text that each element for a value shows. */
const shownValues = new WeakMap();

/** The id includes the type, because a folder and a key may have the same name. */
export function rowId(entry) {
  return `${entry.isFolder ? "folder" : "key"} ${entry.name}`;
}

/** `entry` is null for a row that is not loaded yet. */
export function makeRow(entry) {
  const row = element("div", entry === null ? "tree-row waiting" : entry.isFolder ? "tree-row folder" : "tree-row");
  if (entry === null) {
    row.setAttribute("aria-hidden", "true");
    return row;
  }
  row.setAttribute("role", "treeitem");
  row.tabIndex = -1;
  row.append(element("span", "twist"), element("bdi", "tree-name"), " ", element("bdi", "tree-value"), " ", element("span", "tree-note"));
  return row;
}

export function showRow(row, { page, entry, position }, state) {
  row.dataset.row = state.row;
  if (entry === null) {
    setText(row, state.waitingText);
    indent(row, page.folder.depth);
    return;
  }
  const { folder } = page;
  indent(row, folder.depth);
  const [, name, value, note] = row.children;
  showName(name, entry, folder);
  followSwitch(row, () => {
    const text = folder.inValues ? fromMatch(shortValue(entry), folder.contains) : shortValue(entry);
    showValue(value, text);
    row.setAttribute("aria-label", description(entry, folder, text));
  });
  setText(note, entry.isFolder ? keyCount(entry.count) : keyNote(entry));
  row.setAttribute("aria-level", folder.depth + 1);
  row.setAttribute("aria-posinset", position);
  row.setAttribute("aria-setsize", folder.complete ? folder.size : -1);
  row.setAttribute("aria-selected", String(state.selected));
  if (entry.isFolder) row.setAttribute("aria-expanded", String(state.open));
  row.tabIndex = state.active ? 0 : -1;
}

function indent(row, depth) {
  row.style.setProperty("--depth", Math.min(depth, MAX_INDENT_LEVELS));
}

function showName(node, entry, folder) {
  const { text, isName } = rowLabel(entry, folder);
  node.classList.toggle("unnamed", !isName);
  showKey(node, text);
  node.title = spelledOut(entry.name);
}

/** Returns a key's value on one line. Empty if the listing has no value, because it is long or is not text. */
function shortValue({ name, value = "" }) {
  return markEdges(masked(name, value)).replace(/\s*[\n\t]\s*/g, " ");
}

/** Begins a masked value shortly before its first match. A match inside a secret changes nothing. */
function fromMatch(text, searched) {
  const literal = searched.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  // A lone surrogate may stand for a mask, which is wide enough to push the match out of sight.
  const before = `\\P{Surrogate}{0,${CHARACTERS_BEFORE_MATCH}}`;
  const start = text.search(new RegExp(before + literal, "iu"));
  return start > 1 ? `…${text.slice(start)}` : text;
}

/** Keeps the marks at the end of a value in sight, even if the row has no room for all of its text. */
function showValue(node, text) {
  if (shownValues.get(node) === text) return; // Replacing what is under the mouse would lose a click.
  shownValues.set(node, text);
  const start = textIn("span", text, "tree-text");
  start.normalize();
  const marks = [];
  while (start.lastChild instanceof Element) marks.unshift(start.removeChild(start.lastChild));
  node.replaceChildren(...(text === "" ? [] : [start, ...marks]));
}

function keyNote({ tie, size }) {
  return tie ? `${tie} · ${shortSize(size)}` : shortSize(size);
}

/** Has all visible text of the row, in its order, so that voice control finds the row by it. */
function description(entry, folder, value) {
  const note = entry.isFolder ? `${keyCount(entry.count)}, folder` : keyNote(entry);
  return spelledOut([rowLabel(entry, folder).text, value, note].filter(Boolean).join(", "));
}
