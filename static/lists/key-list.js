// The keys in an entry of the Changes view: the first few, and a button for the others.

import { isRequestError } from "../api.js";
import { element } from "../dom.js";
import { changeBox } from "../keys/diff-table.js";
import { count } from "../text.js";
import { keyLink, smallButton } from "./parts.js";
import { countDeletes, readMoreKeys, SHOWN_KEYS } from "./revisions.js";

/** @import { Revision, Version } from "./revisions.js" */

/** To the history, a key with a TTL or a lease is absent. */
const WRITES = { put: "changed", absent: "written; had no permanent value", unknown: "written; its earlier value is not known" };

/**
 * Returns the list, and the button if the list lacks keys.
 * @param {Revision} revision
 * @param {(error: unknown) => void} onFailure Called if further keys could not be read.
 * @param {() => void} onSuccess Called once further keys are shown.
 * @returns {HTMLElement[]}
 */
export function keyList(revision, onFailure, onSuccess) {
  const list = element("div", "changes", ...revision.versions.slice(0, SHOWN_KEYS).map(versionBox));
  let folded = revision.versions.slice(SHOWN_KEYS);
  let { rest } = revision;
  if (folded.length === 0 && rest === null) return [list];

  const button = smallButton("", showMore);
  button.classList.add("more-keys");
  let isLoading = false;

  async function showMore() {
    if (isLoading) return;
    isLoading = true;
    try {
      const next = rest === null ? { versions: [], rest: null } : await readMoreKeys(rest);
      const boxes = [...folded, ...next.versions].map(versionBox);
      folded = [];
      rest = next.rest;
      list.append(...boxes);
      // The button moves far down, or disappears.
      if (document.activeElement === button) boxes[0]?.querySelector("a")?.focus({ preventScroll: true });
      drawButton();
      onSuccess();
    } catch (error) {
      if (!isRequestError(error)) throw error;
      onFailure(error);
    } finally {
      isLoading = false;
    }
  }

  function drawButton() {
    const remaining = folded.length + (rest?.count ?? 0);
    button.hidden = remaining === 0;
    button.textContent = foldedText(remaining, countDeletes(folded) + (rest?.deleted ?? 0), rest?.hasMore ?? false);
    button.ariaLabel = `${button.textContent}: revision ${revision.number}`;
  }

  drawButton();
  return [list, button];
}

/**
 * @param {number} total
 * @param {number} deleted
 * @param {boolean} hasMore Whether there are further keys, which were not counted.
 */
function foldedText(total, deleted, hasMore) {
  const more = `${count(total)} more`;
  if (hasMore) return `Over ${more}, ${deleted > 0 ? `at least ${count(deleted)}` : "perhaps some"} deleted`;
  if (deleted === 0) return more;
  if (deleted < total) return `${more}, ${count(deleted)} deleted`;
  return total === 1 ? `${more}, deleted` : `${more}, all deleted`;
}

/**
 * @param {Version} version
 * @returns {HTMLElement}
 */
function versionBox(version) {
  return changeBox(keyLink(version.key), version, whatHappened(version));
}

/** @param {Version} version */
function whatHappened({ kind, previous_kind: previous }) {
  if (kind === "delete") return "deleted";
  if (kind === "expiring") return "got a TTL or a lease";
  return WRITES[previous] ?? WRITES.unknown;
}
