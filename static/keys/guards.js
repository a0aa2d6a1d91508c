// What both editors, of a key and of a folder, point out in a typed value.

import { edgesOf, markEdges, MASK } from "../values/stand-ins.js";

export const BROKEN_JSON = "This is not valid JSON any more.";
export const PASTED_MASK = `${MASK} is a mask, not the secret behind it.`;

/**
 * Whether the user has copied a mask from the screen into a value.
 * @param {string} stored
 * @param {string} typed
 */
export function hasPastedMask(stored, typed) {
  return typed.includes(MASK) && !stored.includes(MASK);
}

/**
 * Describes the white space around a one-line value, which a text field does not show. The result
 * has stand-ins for `showText`. It is empty if there is no such white space.
 * @param {string} typed
 */
export function edgesRemark(typed) {
  const { start, end } = edgesOf(typed);
  const found = [];
  if (start) found.push(`begins with ${describe(start)}`);
  if (end) found.push(`ends with ${describe(end)}`);
  return found.length > 0 ? `The value ${found.join(" and ")}. That is saved, too.` : "";
}

/** @param {string} space */
function describe(space) {
  return `${space.includes("\n") ? "a line break" : "white space"} ${markEdges(space)}`;
}
