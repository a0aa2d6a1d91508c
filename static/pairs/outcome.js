// Reports a copy or a rename above the tree, and offers to undo it.

import { isRequestError, undo } from "../api.js";
import { $, onClick, showMessage } from "../dom.js";
import { readAll } from "../keys/following.js";
import { repeatValueSearch } from "../keys/search.js";
import { undoRevisions } from "../keys/undo.js";
import { quoted } from "./parts.js";

/** @import { Query } from "./copying.js" */
/** @import { Pair } from "./parts.js" */

const undoButton = /** @type {HTMLElement} */ ($("pair-undo"));

/**
 * What the undo button takes back.
 * @type {Query & {revision: number}}
 */
let last;
/** @type {(pair: Pair) => void} */
let onRenamed;

/** @param {(pair: Pair) => void} callback Called after a rename, and after its undo. */
export function startOutcome(callback) {
  onRenamed = callback;
  onClick("pair-undo", undoLast);
}

/**
 * Replaces the last outcome, and withdraws its undo.
 * @param {string} level
 * @param {string} text
 */
export function report(level, text) {
  showMessage("pair-outcome", level, text);
  undoButton.hidden = true;
}

/**
 * @param {Query} query
 * @param {number} revision
 * @param {string} warning
 */
export async function showOutcome(query, revision, warning) {
  if (query.move) onRenamed(query);
  readAll();
  repeatValueSearch();
  const isUndoable = await canUndo(revision);
  const verb = query.move ? "Renamed" : "Copied";
  const sentences = [`${verb} ${quoted(query.source)} to ${quoted(query.target)} at revision ${revision}.`];
  if (warning) sentences.push(warning);
  if (query.move && !isUndoable) sentences.push("To get the old name back, rename again.");
  report(warning ? "warn" : "ok", sentences.join(" "));
  last = { ...query, revision };
  undoButton.hidden = !isUndoable;
}

/** @param {number} revision */
async function canUndo(revision) {
  try {
    const planned = await undo({ revision, dry_run: true });
    return planned.changes.length > 0;
  } catch (error) {
    if (!isRequestError(error)) throw error;
    return false;
  }
}

async function undoLast() {
  const { source, target, move, revision } = last;
  // The undo begins by clearing the message. Ours must stay, because it explains the button.
  /** @type {typeof report} */
  const say = (level, text) => {
    if (text !== "") showMessage("pair-outcome", level, text);
  };
  if (!(await undoRevisions([revision], say))) return;
  if (document.activeElement === undoButton) $("pair-outcome")?.focus();
  undoButton.hidden = true;
  if (move) onRenamed({ source: target, target: source });
  readAll();
}
