// Keeps the second click of a double click from pressing a button.
//
// The first click often puts another button under the pointer: "Save" follows "Edit", and "Overwrite theirs" follows
// "Show the difference". So every button is guarded, unless it has the attribute `data-repeats`. That is for a button
// that writes nothing, and that people press several times in a row, such as "Next page".

export function startDoubleClickGuard() {
  // "mousedown" would give the button the focus, and the next typed space would press it.
  for (const type of /** @type {const} */ (["mousedown", "click"])) {
    document.addEventListener(type, ignoreRepeat, { capture: true });
  }
}

/** @param {MouseEvent} event Its `detail` counts the clicks. It is 0 if the keyboard has pressed the button. */
function ignoreRepeat(event) {
  const button = event.target instanceof Element ? event.target.closest("button") : null;
  if (event.detail <= 1 || button === null || button.hasAttribute("data-repeats")) return;
  event.preventDefault();
  event.stopPropagation();
}
