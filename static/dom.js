// Helpers for elements. They insert text, never markup.

export const $ = (id) => document.getElementById(id);

export function onClick(id, act) {
  $(id).addEventListener("click", act);
}

export function element(name, className = "", ...content) {
  const created = document.createElement(name);
  if (className) created.className = className;
  created.append(...content);
  return created;
}

/**
 * Sets the text of `target`, an element or its id.
 * Skips unchanged text, because screen readers would repeat it and the user's selection would be lost.
 */
export function setText(target, text) {
  const node = typeof target === "string" ? $(target) : target;
  if (node.textContent !== text) node.textContent = text;
}

/** Shows a message in the element with this id. `level` is "none", "ok", "warn" or "bad". */
export function showMessage(id, level, text) {
  $(id).dataset.level = level;
  $(id).classList.toggle("filled", text !== ""); // WebKit misses changes of :empty within :has().
  setText(id, text);
}

/** Appends a <dt> with `name` and an empty <dd> to a <dl>. Returns the <dd>. */
export function addPair(list, ...name) {
  const value = element("dd");
  list.append(element("div", "", element("dt", "", ...name), value));
  return value;
}
