// The panel beside the tree.
//
// `step` increases whenever the panel switches its content, reads a key or writes a key. Responses from earlier steps are ignored,
// so a late response cannot replace an open editor. The panel is locked during a write.

import { $ } from "../dom.js";

const PARTS = ["no-key", "loading", "value-view", "no-value", "editor", "conflict", "history", "folder-view"];
const LOCKED_BUTTONS = ["edit", "delete", "to-history", "key-copy", "key-rename", "key-undo", "no-value-history", "no-value-action", "save", "cancel", "compare", "keep-editing", "use-theirs", "overwrite", "folder-add", "folder-cancel", "folder-review"];
const LOCKED_FIELDS = ["key", "value", "ttl", "note"];

let step = 0;
let locked = false;
const partListeners = [];

export function startPanel() {
  // Blocks clicks on locked buttons. They have only aria-disabled, because `disabled` would take their focus away.
  const stop = (event) => {
    if (event.target.closest("[aria-disabled=true]") === null) return;
    event.preventDefault();
    event.stopPropagation();
  };
  $("key-panel").addEventListener("click", stop, { capture: true });
}

/** Begins a new step. Returns a function that tells whether this step is still current. */
export function nextStep() {
  step += 1;
  return currentStep();
}

/** Like `nextStep`, but does not begin a new step. */
export function currentStep() {
  const current = step;
  return () => current === step;
}

/** Wraps `act` so that it does nothing once the next step has begun. */
export function inThisStep(act) {
  const isCurrent = currentStep();
  return () => (isCurrent() ? act() : undefined);
}

export function showPart(name) {
  nextStep();
  for (const part of PARTS) $(part).hidden = part !== name;
  partListeners.forEach((listener) => listener(name));
}

/** Calls `listener(name)` whenever a part is shown, also if it is the same part again. */
export function onPartShown(listener) {
  partListeners.push(listener);
}

/** Whether a write is in progress. */
export function isLocked() {
  return locked;
}

export async function lockDuring(work) {
  setLocked(true);
  try {
    return await work();
  } finally {
    setLocked(false);
  }
}

function setLocked(now) {
  locked = now;
  $("key-panel").setAttribute("aria-busy", String(now));
  for (const id of LOCKED_BUTTONS) $(id).setAttribute("aria-disabled", String(now));
  for (const id of LOCKED_FIELDS) $(id).readOnly = now;
}

/** Focuses an element in the panel, unless the focus is elsewhere on the page. */
export function focusInPanel(node) {
  const focused = document.activeElement;
  if (focused === null || focused === document.body || $("key-panel").contains(focused)) node.focus();
}

/** On a small screen, shows either the "tree" or the "panel". */
export function showSide(side) {
  const wasInTree = document.activeElement?.closest("#tree, #folder-show");
  $("keys-layout").dataset.shows = side;
  if (wasInTree && $("tree").offsetParent === null) $("to-tree").focus();
}
