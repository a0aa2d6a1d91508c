// Keeps the second click of a double click from acting on something that the user has not seen yet.
//
// The first click often puts another button under the pointer: "Save" follows "Edit", and "Overwrite theirs" follows
// "Show the difference". So every button is guarded. One with the attribute `data-repeats` takes further clicks, but
// only if the first was on itself. That is for a button that writes nothing, and that people press several times in a
// row, such as "Next page".
//
// Anything else, such as a checkbox, a link or a text, takes the second click only if it also got the first. So a
// double click still selects a word.
//
// A browser counts quick clicks at one place even across keystrokes. But whoever has typed in between has seen the
// page, so the next click is a first one again.

/** People hold these keys down while they click. */
const MODIFIERS = ["Shift", "Control", "Alt", "AltGraph", "Meta"];

/**
 * The last first click: the browser's count for it, its element, and the button around that.
 * @type {{count: number, target: EventTarget | null, button: Element | null}}
 */
let first = { count: 1, target: null, button: null };
/** Whether the last press was on another element than the first. A "click" cannot tell, because a label passes it on. */
let isElsewhere = false;
let hasTyped = false;

export function startDoubleClickGuard() {
  const options = { capture: true };
  document.addEventListener("keydown", noteKey, options);
  document.addEventListener("beforeinput", () => (hasTyped = true), options); // A phone's keyboard may send no "keydown".
  document.addEventListener("mousedown", notePress, options);
  // "mousedown" would take the focus from a field, and the next typed space might press a button.
  for (const type of /** @type {const} */ (["mousedown", "click"])) {
    document.addEventListener(type, ignoreRepeat, options);
  }
}

/** @param {KeyboardEvent} event */
function noteKey(event) {
  if (!event.repeat && !MODIFIERS.includes(event.key)) hasTyped = true;
}

/** @param {MouseEvent} event */
function notePress(event) {
  if (event.detail <= 1 || hasTyped) {
    first = { count: Math.max(1, event.detail), target: event.target, button: buttonOf(event) };
  }
  isElsewhere = event.target !== first.target;
  hasTyped = false;
}

/** @param {MouseEvent} event Its `detail` counts the clicks. It is 0 if the keyboard has pressed the button. */
function ignoreRepeat(event) {
  if (event.detail <= first.count) return;
  const button = buttonOf(event);
  const isWanted = button === null ? !isElsewhere : button === first.button && button.hasAttribute("data-repeats");
  if (isWanted) return;
  event.preventDefault();
  event.stopPropagation();
}

/** @param {MouseEvent} event */
function buttonOf({ target }) {
  return target instanceof Element ? target.closest("button") : null;
}
