// Keyboard control of the tree (ARIA Authoring Practices, tree view pattern).

/** Type-ahead starts over after a pause this long. */
export const TYPED_TOGETHER_MS = 700;
/** Limit on type-ahead text. No stored key is longer. */
const MAX_TYPED = 1024;

let typed = "";
let typing = 0;

/** Each action receives `controls` (see tree.js) and the index of the focused row. */
const ACTIONS = {
  ArrowDown: (controls, row) => controls.moveTo(row + 1),
  ArrowUp: (controls, row) => controls.moveTo(row - 1),
  PageDown: (controls, row) => controls.moveTo(row + controls.visibleRows()),
  PageUp: (controls, row) => controls.moveTo(row - controls.visibleRows()),
  Home: (controls) => controls.moveTo(0),
  End: (controls) => controls.moveTo(Infinity),
  Enter: (controls, row) => controls.act(row),
  " ": (controls, row) => controls.act(row),
  ArrowRight(controls, row) {
    const { entry, isOpen } = controls.look(row);
    if (!entry?.isFolder) return;
    if (isOpen) controls.moveTo(row + 1);
    else controls.toggleAt(row);
  },
  ArrowLeft(controls, row) {
    const { entry, isOpen, folder } = controls.look(row);
    if (entry?.isFolder && isOpen) return controls.toggleAt(row);
    const parent = controls.rowOfFolder(folder);
    if (parent >= 0) controls.moveTo(parent);
  },
};

export function onKeyDown(event, controls) {
  const action = ACTIONS[event.key] ?? (isCharacter(event.key) ? typeAhead : undefined);
  // Windows reports AltGr as Ctrl+Alt, but AltGr types a character.
  const isCommand = (event.ctrlKey || event.altKey || event.metaKey) && !event.getModifierState("AltGraph");
  if (action === undefined || isCommand) return;
  if (event.key === "/" && typed === "") return; // search.js handles "/".
  event.preventDefault();
  if (action !== typeAhead) typed = "";
  const row = controls.activeRow();
  if (row >= 0) action(controls, row, event.key);
}

/** For special keys, `event.key` is a name such as "Shift". */
function isCharacter(key) {
  return Array.from(key).length === 1;
}

/** Moves to the next row whose name begins with the typed text, ignoring case. Repeating a character cycles through its matches. */
function typeAhead(controls, row, key) {
  const character = key.toLowerCase();
  typed = (typed + character).slice(0, MAX_TYPED);
  clearTimeout(typing);
  typing = setTimeout(() => (typed = ""), TYPED_TOGETHER_MS);
  let found = typed === character ? -1 : rowOfName(controls, typed, row);
  const isRepeated = typed.replaceAll(character, "") === "";
  if (found < 0 && isRepeated) found = rowOfName(controls, character, row + 1);
  if (found >= 0) controls.moveTo(found);
}

/** Returns the next row whose name begins with `text`, or -1. The search wraps around. */
function rowOfName(controls, text, from) {
  let first = -1;
  for (const { row, name } of controls.names()) {
    if (!name.toLowerCase().startsWith(text)) continue;
    if (row >= from) return row;
    if (first < 0) first = row;
  }
  return first;
}
