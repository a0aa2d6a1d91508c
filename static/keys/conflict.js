// Shows a conflict: the stored value beside the user's own, line by line.

import { $, element, onClick, setText } from "../dom.js";
import { sideBySide } from "./diff.js";
import { formatsOf } from "./formats.js";
import { isJson, layOut } from "./json.js";
import { showKey, showText } from "./names.js";
import { focusInPanel, showPart } from "./panel.js";
import { count, size } from "../text.js";

/** How many equal lines are shown around each difference. */
const CONTEXT_LINES = 3;
/** Row limit of the diff. Many more rows would freeze the browser. */
const MAX_ROWS = 1000;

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
  const base = mine.base === null ? "as a new key" : `from revision ${count(mine.base.revision)}`;
  setText("mine-head", `Mine, ${base}`);
  setText("theirs-head", theirs === null ? "Theirs: deleted" : `Theirs, revision ${count(theirs.revision)}`);
  setText("conflict-title", titleOf(theirs, mine, mayBeOwn));
  setText("overwrite", theirs === null ? "Create it again" : "Overwrite theirs");
  setText("use-theirs", theirs === null ? "Discard mine" : "Use theirs");
  showDiff(theirs, mine);
  showPart("conflict");
  focusInPanel($("keep-editing"));
}

function titleOf(theirs, mine, mayBeOwn) {
  if (mayBeOwn) return "Your earlier attempt may have succeeded";
  if (theirs === null) return "Another client deleted this key";
  return mine.base === null ? "This key already exists" : "Another client changed this key";
}

function showDiff(theirs, mine) {
  const text = theirs === null ? "" : formatsOf(theirs.bytes).text?.replaceAll("\r\n", "\n");
  if (text === undefined) {
    setText("conflict-hint", `Their value is not text (${size(theirs.bytes.length)}), so it cannot be compared.`);
    $("diff").replaceChildren();
    return;
  }
  const rows = theirs === null ? onlyMine(mine.text) : sideBySide(...comparable(text, mine.text));
  setText("conflict-hint", summary(rows));
  const kept = withContext(rows);
  $("diff").replaceChildren(...kept.slice(0, MAX_ROWS).map(diffRow));
  const hidden = kept.slice(MAX_ROWS).reduce((sum, row) => sum + (row.cut ?? 1), 0);
  if (hidden > 0) $("diff").append(noteRow(`${count(hidden)} more rows are not shown.`));
}

/** If both texts are JSON, formats them alike, so that the diff ignores white space. */
function comparable(...texts) {
  return texts.every(isJson) ? texts.map((text) => layOut(text, Infinity).shown) : texts;
}

function summary(rows) {
  const differing = rows.filter((row) => !row.same && !row.cut).length;
  if (differing === 0) return "Only white space or the expiry differs.";
  const text = differing === 1 ? "1 line differs." : `${count(differing)} lines differ.`;
  return rows.some((row) => row.cut) ? `At least ${text}` : text;
}

function onlyMine(text) {
  return text.split("\n").map((line) => ({ theirs: null, mine: line, same: false }));
}

/** Keeps the differing rows and their context. Each run of other rows becomes {equal: count}. */
function withContext(rows) {
  const near = new Uint8Array(rows.length);
  rows.forEach((row, index) => {
    if (!row.same) near.fill(1, Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1);
  });
  const kept = [];
  for (let index = 0; index < rows.length; index += 1) {
    if (near[index]) kept.push(rows[index]);
    else if (index > 0 && !near[index - 1]) kept.at(-1).equal += 1;
    else kept.push({ equal: 1 });
  }
  return kept;
}

function diffRow(row) {
  if (row.cut) return noteRow(`${count(row.cut)} more ${row.cut === 1 ? "row is" : "rows are"} not compared.`);
  if (row.equal) return noteRow(row.equal === 1 ? "1 equal line" : `${count(row.equal)} equal lines`);
  return element("tr", row.same ? "" : "differs", ...side(row.theirs, row), ...side(row.mine, row));
}

/** Returns two cells: a sign and the line. The sign marks a difference for people who cannot see colours. */
function side(line, row) {
  const sign = element("td", "sign", row.same ? "" : line === null ? "–" : "≠");
  const cell = element("td", line === null ? "line none" : "line");
  if (!row.same) sign.title = line === null ? "missing" : "differs";
  if (line !== null) showText(cell, line);
  return [sign, cell];
}

function noteRow(text) {
  const cell = element("td", "", text);
  cell.colSpan = 4;
  return element("tr", "equal", cell);
}
