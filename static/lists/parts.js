// What the lists share: the prefix field with a button for each prefix of the token, and the parts of rows.

import { $, element } from "../dom.js";
import { showKey, showText, spelledOut } from "../keys/names.js";
import { onRights, ownPrefixes, reaches } from "../rights.js";

/**
 * Calls `onChange(keepsMessage)` when the view appears or disappears, and when its prefix, the token or its rights change. The first call waits
 * for the rights. `keepsMessage` is true if only the rights have changed: the view's message may be the refusal that revealed that.
 * `mayList(prefix)` tells whether the token may list a prefix in this view. Returns a function that returns the prefix.
 */
export function startPrefix(view, onChange, mayList = reaches) {
  const field = $(`${view}-prefix`);
  let [prefix, typed] = [null, ""];
  let wasHidden = $(view).hidden;
  const use = (text, keepsMessage = false) => {
    prefix = field.value = text;
    onChange(keepsMessage);
  };
  field.form.addEventListener("submit", (event) => {
    event.preventDefault();
    if (field.value !== prefix) typed = field.value;
    use(field.value);
  });
  addEventListener("hashchange", () => {
    if (prefix !== null && wasHidden !== $(view).hidden) onChange();
    wasHidden = $(view).hidden;
  });
  onRights((isSameToken) => {
    const buttons = ownPrefixes().map((each) => smallButton(spelledOut(each), () => use(each)));
    $(`${view}-prefixes`).replaceChildren(...(buttons.length > 0 ? ["The token reaches", ...buttons] : []));
    const draft = field.value;
    const isTyping = draft !== (prefix ?? "");
    const wanted = isSameToken ? prefix : typed;
    use(mayList(wanted) ? wanted : ownPrefixes()[0], isSameToken);
    if (isTyping) field.value = draft;
  });
  return () => prefix;
}

export function smallButton(text, act) {
  const button = Object.assign(element("button", "quiet small", text), { type: "button" });
  button.addEventListener("click", act);
  return button;
}

/** A button in a row. Screen readers also get `name`, which tells the rows apart. */
export function rowButton(text, name, act) {
  const button = smallButton(`${text}…`, act);
  button.setAttribute("aria-label", `${text}: ${spelledOut(name)}`);
  return button;
}

export function keyLink(key) {
  const link = Object.assign(element("a", "key-link"), { href: `#keys/${encodeURIComponent(key)}` });
  showKey(link, key);
  return link;
}

/** Returns a row for the table with this body. Each cell is an element or a text. On a small screen, a cell shows its column's name. */
export function tableRow(body, ...cells) {
  const heads = body.parentNode.tHead.rows[0].cells;
  const cell = (content, index) => {
    const made = element("td", heads[index].className);
    made.dataset.label = heads[index].textContent;
    if (typeof content === "string") showText(made, content);
    else made.append(content);
    return made;
  };
  return element("tr", "", ...cells.map(cell));
}
