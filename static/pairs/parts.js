// What the previews of a copy, a rename and a comparison have in common.

import { element } from "../dom.js";
import { changeBox, MAX_ROWS } from "../keys/diff-table.js";
import { showKey, spelledOut } from "../keys/names.js";
import { count } from "../text.js";
import { isSecretKey } from "../values/secrets.js";

/**
 * Two keys, or two folders with their final slashes.
 * @typedef {{source: string, target: string}} Pair
 */

/**
 * A change, as a dry run lists it.
 * @typedef {object} Change
 * @property {string} key The key's name in the target.
 * @property {"add" | "change" | "delete"} action
 * @property {string} [value]
 * @property {string} [value_base64]
 * @property {string} [previous_value]
 * @property {string} [previous_value_base64]
 */

/** The job cannot be done with what the user has entered. The message says why. */
export class InputError extends Error {
  /**
   * @param {string} message
   * @param {HTMLElement[]} [controls] Buttons that offer another way.
   */
  constructor(message, controls = []) {
    super(message);
    this.controls = controls;
  }
}

/**
 * Returns a button that leads from a preview to another job.
 * @param {string} label
 * @param {() => void} act
 * @returns {HTMLButtonElement}
 */
export function jobButton(label, act) {
  const button = Object.assign(element("button", "", label), { type: "button" });
  button.addEventListener("click", act);
  return button;
}

/** @param {string} name */
export function quoted(name) {
  return `“${spelledOut(name)}”`;
}

/**
 * Returns "shop/db/" for "shop/db/host".
 * @param {string} name
 */
export function folderOf(name) {
  return name.slice(0, name.lastIndexOf("/") + 1);
}

/**
 * Returns the source's name for a key of the target.
 * @param {Pair} pair
 * @param {string} key
 */
export function nameInSource({ source, target }, key) {
  return source + key.slice(target.length);
}

/**
 * Returns an element with a change's values. They are masked if either name suggests a secret.
 * @param {Pair} pair
 * @param {Change} change
 * @param {{title: string, what: string}} labels
 */
export function pairBox(pair, change, { title, what }) {
  const heading = element("bdi", "key-link");
  showKey(heading, title);
  const key = isSecretKey(change.key) ? change.key : nameInSource(pair, change.key);
  const maxRows = pair.source.endsWith("/") ? undefined : MAX_ROWS;
  const box = changeBox(heading, { ...change, key }, what, maxRows);
  if (box.querySelector(".diff") && !box.querySelector(".differs")) {
    box.append(element("p", "", "The values differ only in white space."));
  }
  if (lacksValue(change)) box.append(element("p", "", "The preview is too large to show all values of this key."));
  return box;
}

/** @param {Change} change */
function lacksValue(change) {
  const lacksNew = change.action !== "delete" && (change.value ?? change.value_base64) === undefined;
  const lacksOld = change.action !== "add" && (change.previous_value ?? change.previous_value_base64) === undefined;
  return lacksNew || lacksOld;
}

/**
 * Returns a sentence such as "2 new, 1 deleted.".
 * @param {{number: number, what: string}[]} groups
 */
export function tally(groups) {
  const parts = groups.filter(({ number }) => number > 0).map(({ number, what }) => `${count(number)} ${what}`);
  return `${parts.join(", ")}.`;
}
