// On a small screen, the panel replaces the tree. The panel then gets its own entry in the
// browser's history, so that Back returns to the tree.

import { $, onClick } from "../dom.js";
import { linkedKey, linkTo } from "./link.js";
import { showSide } from "./panel.js";
import { focusTree } from "./tree.js";

/** The state of a history entry that follows the tree's entry. */
const OPENED_FROM_TREE = "opened from the tree";

export function startBack() {
  onClick("to-tree", backToTree);
  // The editor of a new key has the same URL as the tree, so "hashchange" would miss it.
  addEventListener("popstate", () => {
    const key = linkedKey();
    if (key === undefined || !showsOneSide()) return;
    const showsTree = key === "" && history.state !== OPENED_FROM_TREE;
    showSide(showsTree ? "tree" : "panel");
    // Deferred, because the browser resets the focus after this event.
    if (showsTree && !$("keys")?.hidden) setTimeout(focusTree);
  });
}

/** Whether the screen is too narrow for both the tree and the panel. keys.css has the same width. */
export function showsOneSide() {
  return matchMedia("(max-width: 820px)").matches;
}

/** Call this before the panel replaces the tree. */
export function rememberTree() {
  if (!showsOneSide() || history.state === OPENED_FROM_TREE) return;
  linkTo(null);
  history.pushState(OPENED_FROM_TREE, "");
}

export function backToTree() {
  showSide("tree");
  focusTree();
  if (history.state === OPENED_FROM_TREE) history.back();
  else if (showsOneSide()) linkTo(null);
}
