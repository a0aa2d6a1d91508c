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
 * Sets the text of an element, or of the element with this id, only if it differs. Otherwise, screen readers would announce it again, and a
 * selection would be lost.
 */
export function setText(target, text) {
  const node = typeof target === "string" ? $(target) : target;
  if (node.textContent !== text) node.textContent = text;
}

/** Shows a message in the element with this id. `level` is "none", "ok", "warn" or "bad". */
export function showMessage(id, level, text) {
  $(id).dataset.level = level;
  setText(id, text);
}

/** Adds a name, made of text and elements, to a list (dl). Returns the empty element for its value. */
export function addPair(list, ...name) {
  const value = element("dd");
  list.append(element("div", "", element("dt", "", ...name), value));
  return value;
}
