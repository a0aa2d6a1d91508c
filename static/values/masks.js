// The switch "Show secrets". While it is off, no stored secret is put into the document.

import { $ } from "../dom.js";
import { isSecretKey, secretsIn } from "./secrets.js";
import { secretStandIn } from "./stand-ins.js";

/** For each element that shows a value, the function that fills it. */
const drawers = new WeakMap();

export function startMasks() {
  onSwitch(() => {
    for (const node of document.querySelectorAll("[data-shows-value]")) drawers.get(node)();
  });
}

export function onSwitch(listener) {
  $("show-secrets").addEventListener("change", listener);
}

/** Calls `draw()` now, and whenever the switch changes while `node` is in the document. */
export function followSwitch(node, draw) {
  node.toggleAttribute("data-shows-value", true);
  drawers.set(node, draw);
  draw();
}

/** Whether this value, or a part of it, must be hidden now. */
export function isMasked(key, text) {
  return !$("show-secrets").checked && (text.trim() === "" ? isSecretKey(key) : secretsIn(key, text).length > 0);
}

/**
 * Returns a key's value with stand-ins for its secrets, unless the switch is on.
 * Values that are compared share `standIns`, so that only equal secrets get equal stand-ins.
 */
export function masked(key, text, standIns = new Map()) {
  if ($("show-secrets").checked) return text;
  let result = "";
  let copiedUpTo = 0;
  for (const { start, end } of secretsIn(key, text)) {
    const secret = text.slice(start, end);
    if (!standIns.has(secret)) standIns.set(secret, secretStandIn(standIns.size));
    result += text.slice(copiedUpTo, start) + standIns.get(secret);
    copiedUpTo = end;
  }
  return result + text.slice(copiedUpTo);
}
