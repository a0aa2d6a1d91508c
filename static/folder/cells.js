// The parts of a folder's table that only show a key.

import { $, element } from "../dom.js";
import { showKey, showText } from "../keys/names.js";
import { keyLink } from "../lists/parts.js";
import { rowMarks } from "../services/remark-list.js";
import { shortSize } from "../text.js";
import { followSwitch, masked } from "../values/masks.js";
import { markEdges } from "../values/stand-ins.js";
import { sizeOf, tieOf, whyNoField } from "./entries.js";

/** @import { Item } from "./entries.js" */

/**
 * Widens the first column, so that these names need no line break. folder.css limits the width.
 * @param {string[]} names
 */
export function fitNames(names) {
  const longest = Math.max(0, ...names.map((name) => name.length));
  $("folder-names")?.style.setProperty("--longest-name", String(longest));
}

/**
 * @param {string} prefix
 * @param {Item} item
 */
export function readOnlyRow(prefix, item) {
  const tie = tieOf(item);
  const value = item.value === undefined ? valueLink(item) : valueText(item);
  return rowOf(nameLink(prefix, item.key), [value, rowMarks(item)], tie && element("span", "tag", tie));
}

/**
 * @param {Node} name
 * @param {Node[]} value
 * @param {Node | string} last
 * @returns {HTMLTableRowElement}
 */
export function rowOf(name, value, last) {
  const head = Object.assign(element("th", "", name), { scope: "row" });
  return element("tr", "", head, element("td", "", ...value), element("td", "", last));
}

/**
 * @param {string} prefix
 * @param {string} key
 * @returns {HTMLElement}
 */
export function nameLink(prefix, key) {
  const link = keyLink(key);
  link.className = "cell";
  showKey(link, key.slice(prefix.length) || "(same name as the folder)");
  return link;
}

/**
 * Returns a value with its secrets masked.
 * @param {{key: string, value?: string}} item
 * @returns {HTMLElement}
 */
export function valueText({ key, value }) {
  if (value === "") return element("span", "cell absent", "empty");
  const node = element("bdi", "cell");
  followSwitch(node, () => showText(node, markEdges(masked(key, value))));
  return node;
}

/**
 * Returns a link that stands in for a value that the table cannot show or edit.
 * @param {Item} item
 * @returns {HTMLElement}
 */
export function valueLink(item) {
  const link = element("a", "", "open the key");
  link.href = keyLink(item.key).href;
  return element("span", "cell absent", `${whyNoField(item)}, ${shortSize(sizeOf(item))}: `, link);
}
