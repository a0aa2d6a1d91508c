// Deletes the folder that is active in the tree, and offers to undo that.

import { changeFailure, countKeys, deletePrefix, ErrorResponse, isRequestError } from "../api.js";
import { $, onClick, showMessage } from "../dom.js";
import { mayWrite, onRights } from "../rights.js";
import { keyCount } from "../text.js";
import { confirmDeleteFolder, enteredNote } from "./dialogs.js";
import { risksOfDeleting } from "./folder-risks.js";
import { readAll } from "./following.js";
import { readFailure } from "./messages.js";
import { showKey, spelledOut } from "./names.js";
import { activeFolder } from "./tree.js";
import { undoRevisions } from "./undo.js";

const deleteButton = /** @type {HTMLElement} */ ($("delete-folder"));
const undoButton = /** @type {HTMLElement} */ ($("undo-folder"));

/**
 * The revisions that the undo button takes back. A large folder is deleted in several.
 * @type {number[]}
 */
let undoable = [];
/** The folder whose delete has failed last. If the user tries again, one undo covers both parts. */
let unfinished = "";
let isBusy = false;

export function startFolders() {
  onClick("delete-folder", askAndDelete);
  onClick("undo-folder", undoDelete);
  onRights(offerFolderDelete);
}

/** Shows the button if a folder is active, and the token may write all of its keys. */
export function offerFolderDelete() {
  const prefix = activeFolder();
  deleteButton.hidden = prefix === null || !mayWrite(prefix);
  showKey($("folder-name"), prefix ?? "");
}

async function askAndDelete() {
  const prefix = activeFolder();
  if (isBusy || prefix === null) return;
  isBusy = true;
  try {
    const { warning, mayUndo } = await risksOfDeleting(prefix);
    if (await isConfirmed(prefix, warning)) await deleteFolder(prefix, mayUndo);
  } catch (error) {
    if (!isRequestError(error)) throw error;
    say("bad", `Nothing was deleted. ${readFailure(error, "folder", () => say("none", ""))}`);
  } finally {
    isBusy = false;
  }
}

/**
 * Asks the user, and asks again if the folder has grown while the dialog was open. There is no
 * third question, because a folder that a program keeps filling could then never be deleted.
 * @param {string} prefix
 * @param {string} warning
 */
async function isConfirmed(prefix, warning) {
  const shown = await countKeys(prefix);
  if (!(await confirmDeleteFolder(prefix, shown.count, warning))) return false;
  const now = await countKeys(prefix);
  if (now.count <= shown.count) return true;
  const growth = `Nothing is deleted yet: the folder has grown by ${keyCount(now.count - shown.count)}.`;
  return confirmDeleteFolder(prefix, now.count, `${growth} ${warning}`, enteredNote());
}

/**
 * @param {string} prefix
 * @param {boolean} mayUndo
 */
async function deleteFolder(prefix, mayUndo) {
  /** @param {number} deleted */
  const summary = (deleted) => `Deleted ${keyCount(deleted)} under “${spelledOut(prefix)}”.`;
  if (prefix !== unfinished) undoable = [];
  undoButton.hidden = true;
  say("none", "Deleting…");
  let outcome;
  try {
    outcome = await deletePrefix(prefix, enteredNote());
    unfinished = "";
    say("ok", summary(outcome.deleted));
  } catch (error) {
    if (!isRequestError(error)) throw error;
    outcome = error instanceof ErrorResponse ? error.document : {};
    unfinished = prefix;
    const progress = outcome.deleted ? `${summary(outcome.deleted)} Then the delete stopped. ` : "";
    say("bad", progress + changeFailure(error, "“Changes” shows what was deleted, and can undo it."));
  }
  undoable.push(...(outcome.revisions ?? []));
  undoButton.hidden = !mayUndo || undoable.length === 0;
  // The delete button disappears with its folder.
  if (document.activeElement === deleteButton) (undoButton.hidden ? $("refresh") : undoButton)?.focus();
  readAll();
}

async function undoDelete() {
  // The undo begins by clearing the message. Ours must stay, because it explains the button.
  /** @type {typeof say} */
  const sayUnlessEmpty = (level, text) => {
    if (text !== "") say(level, text);
  };
  if (!(await undoRevisions(undoable, sayUnlessEmpty))) return;
  if (document.activeElement === undoButton) $("refresh")?.focus();
  undoable = [];
  undoButton.hidden = true;
  readAll();
}

/**
 * @param {string} level
 * @param {string} text
 */
function say(level, text) {
  showMessage("folder-message", level, text);
}
