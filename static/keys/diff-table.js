// Shows two values side by side in a table.

import { element, setText } from "../dom.js";
import { sideBySide } from "./diff.js";
import { formatsOf } from "./formats.js";
import { isJson, layOut } from "./json.js";
import { showText } from "./names.js";
import { count, size } from "../text.js";

/** How many equal lines are shown around each difference. */
const CONTEXT_LINES = 3;
/** Row limit of the diff. Many more rows would freeze the browser. */
const MAX_ROWS = 1000;
/** Longest earlier value that is compared. A single line of more would freeze the browser. */
const COMPARED_BYTES = 256 * 1024;

/** Fills a table with two sides, each {head, bytes}, and returns a summary. `bytes` is null if the side has no value. */
export function compareValues(table, ...sides) {
  sides.forEach(({ head }, index) => setText(table.tHead.rows[0].cells[index], head));
  const textOf = (bytes) => (bytes.length > COMPARED_BYTES ? undefined : formatsOf(bytes).text?.replaceAll("\r\n", "\n"));
  const texts = sides.map(({ bytes }) => bytes && textOf(bytes));
  const isText = !texts.includes(undefined);
  const rows = rowsOf(...(isText ? texts : sides.map(({ bytes }) => bytes && size(bytes.length))));
  showRows(table.tBodies[0], isText ? rows : rows.map((row) => ({ ...row, same: false })));
  if (!isText) return `Only the sizes are shown: a value is not text, or is longer than ${COMPARED_BYTES / 1024} KiB.`;
  return texts.includes(null) ? "" : summary(rows) || "The values are equal, apart from white space and flags.";
}

/** Returns the rows of `sideBySide`. A text is null if its side has no value. */
export function rowsOf(theirs, mine) {
  if (theirs !== null && mine !== null) return sideBySide(...comparable(theirs, mine));
  const lines = (theirs ?? mine)?.split("\n") ?? [];
  return lines.map((line) => ({ theirs: theirs === null ? null : line, mine: mine === null ? null : line, same: false }));
}

export function showRows(body, rows) {
  const kept = withContext(rows);
  body.replaceChildren(...kept.slice(0, MAX_ROWS).map(diffRow));
  const hidden = kept.slice(MAX_ROWS).reduce((sum, row) => sum + (row.cut ?? 1), 0);
  if (hidden > 0) body.append(noteRow(`${count(hidden)} more rows are not shown.`));
}

/** If both texts are JSON, formats them alike, so that the diff ignores white space. */
function comparable(...texts) {
  return texts.every(isJson) ? texts.map((text) => layOut(text, Infinity).shown) : texts;
}

/** Empty if no line differs. */
export function summary(rows) {
  const differing = rows.filter((row) => !row.same && !row.cut).length;
  if (differing === 0) return "";
  const text = differing === 1 ? "1 line differs." : `${count(differing)} lines differ.`;
  return rows.some((row) => row.cut) ? `At least ${text}` : text;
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
