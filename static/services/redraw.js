// Updates the parts of a card in place, so that the user keeps the focus and the selected text.

/**
 * For each element, the JSON of the data that it shows.
 * @type {WeakMap<HTMLElement, string>}
 */
const shownIn = new WeakMap();

/**
 * Fills `parent` with one element for each value. If the values have not changed, the elements stay.
 * @template Value
 * @param {HTMLElement} parent
 * @param {Value[]} values
 * @param {(value: Value) => HTMLElement} elementOf
 */
export function fill(parent, values, elementOf) {
  const json = JSON.stringify(values);
  if (shownIn.get(parent) === json) return;
  shownIn.set(parent, json);
  parent.replaceChildren(...values.map(elementOf));
}

/**
 * Makes these the items of a list, and moves only those that are out of place.
 * @param {HTMLElement} list
 * @param {HTMLElement[]} items
 */
export function arrange(list, items) {
  const focused = document.activeElement;
  /** @type {Set<Element>} */
  const wanted = new Set(items);
  for (const child of [...list.children]) {
    if (!wanted.has(child)) child.remove();
  }
  for (const [index, item] of items.entries()) {
    if (list.children[index] !== item) list.insertBefore(item, list.children[index] ?? null);
  }
  // An element loses the focus when it is moved.
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
}
