// Shows changes of keys as they happen.

import { onClick } from "../dom.js";
import { showOutdated } from "./editor.js";
import { showAtValue } from "./messages.js";
import { isLocked } from "./panel.js";
import { openKey, readAgain } from "./reading.js";
import { refreshAll, setFollowing } from "./search.js";
import { treeState } from "./tree.js";
import { refreshAfter } from "./updates.js";
import { currentItem, isCurrentVisible, showNoValue } from "./value.js";
import { startWatch } from "./watch.js";

/** Changes are collected during a pause, so that many of them cost the node only one listing. */
const PAUSE_MS = 250;
/**
 * While a search is shown, the pause is longer: every 100 keys that were searched add 1 ms. The node searches a million keys in half a
 * second, so repeating the search takes at most 5 % of its time.
 */
const SEARCHED_PER_MS = 100;

const TEXTS = { put: "This key has changed.", delete: "This key was deleted.", expire: "This key has expired." };

/** Maps keys to their last changes, which the tree does not show yet. */
const changes = new Map();
/** The last change of the open key. */
let last = null;
/** Each timer is 0 while no change is waiting. It starts again only after the previous changes are shown. */
let [treeTimer, panelTimer] = [0, 0];

export function startFollowing() {
  onClick("refresh", readAll);
  startWatch({ onChange: collect, onGap: readAll, onFollowing: setFollowing });
}

export function readAll() {
  refreshAll();
  readAgain();
}

function collect(change) {
  const isUpdate = change.isUpdate && changes.get(change.key)?.isUpdate !== false;
  changes.set(change.key, { ...change, isUpdate });
  treeTimer ||= setTimeout(showInTree, pauseOfTree());
  if (change.key !== openKey()) return;
  last = change;
  panelTimer ||= setTimeout(showInPanel, PAUSE_MS);
}

function pauseOfTree() {
  return PAUSE_MS + (treeState().root.searched?.keys ?? 0) / SEARCHED_PER_MS;
}

async function showInTree() {
  const collected = [...changes.values()];
  changes.clear();
  await refreshAfter(collected);
  treeTimer = changes.size > 0 ? setTimeout(showInTree, pauseOfTree()) : 0;
}

async function showInPanel() {
  const change = last;
  if (!isLocked()) await showChange(change);
  // Wait until this page's write ends: it may have caused the change.
  panelTimer = isLocked() || last !== change ? setTimeout(showInPanel, PAUSE_MS) : 0;
}

async function showChange({ key, revision, name }) {
  const isShown = () => currentItem()?.key === key && currentItem().revision >= revision;
  if (openKey() !== key || isShown()) return;
  if (!isCurrentVisible()) {
    readAgain();
    showOutdated(key, TEXTS[name]);
  } else if (name === "put") {
    await readAgain();
    if (isCurrentVisible() && isShown()) showAtValue("none", `${TEXTS.put} This is its new value.`);
  } else if (currentItem()?.key !== key || currentItem().bytes !== undefined) {
    showNoValue(key, "This key does not exist.", "Create it");
    showAtValue("warn", TEXTS[name]);
  }
}
