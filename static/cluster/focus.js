// Moves the focus when the focused control disappears.

import { $ } from "../dom.js";

/** Moves the focus to another visible control of the same card, or else to "Add a node…". */
export function focusNear(control) {
  const foot = control.isConnected ? control.closest(".node-foot") : null;
  const controls = [...(foot?.children ?? [])];
  const after = controls.slice(controls.indexOf(control) + 1);
  const next = [...after, ...controls].find(({ hidden }) => !hidden);
  (next ?? $("add")).focus();
}

export function setHidden(control, isHidden) {
  const hadFocus = document.activeElement === control;
  control.hidden = isHidden;
  if (isHidden && hadFocus) focusNear(control);
}
