// The Changes view: the latest versions of all keys with a prefix. The node searches all those keys, so it is read only on request.

import { bytesOf, isRequestError, listChanges } from "../api.js";
import { $, element, onClick, setText, showMessage } from "../dom.js";
import { notKeptHint } from "../keys/history.js";
import { readFailure } from "../keys/messages.js";
import { putBack } from "../keys/put-back.js";
import { keyLink, rowButton, startPrefix, tableRow } from "./parts.js";
import { mayWrite } from "../rights.js";
import { count, shortSize, timeOf, timeOfDay } from "../text.js";

/** Longest value that a row shows, in characters. Of a longer one, it shows the size. */
const SHORT_VALUE_CHARACTERS = 128;

let prefix = null;
let cursor = null;
/** The keys that have a row. Only a key's first row, its last change, can be undone. */
const listed = new Set();
/** Counts the requests. Only the response to the last one is shown. */
let requests = 0;

const say = (level, text) => showMessage("recent-message", level, text);

export function startRecent() {
  prefix = startPrefix("recent", () => {
    say("none", "");
    load(null);
  });
  onClick("recent-older", () => load(cursor));
}

/** Reads the page after the cursor, or the first one if that is null. */
async function load(after) {
  const own = (requests += 1);
  if ($("recent").hidden) return;
  setText("recent-hint", "Loading…");
  let page = { versions: [], next_cursor: after };
  let failure = null;
  try {
    page = await listChanges(prefix(), after);
  } catch (error) {
    if (!isRequestError(error)) throw error;
    failure = error;
  }
  if (own !== requests) return;
  if (after === null) {
    listed.clear();
    $("recent-rows").replaceChildren();
  }
  $("recent-rows").append(...page.versions.map(row));
  cursor = page.next_cursor;
  $("recent-older").hidden = cursor === null;
  $("recent-rows").parentNode.hidden = listed.size === 0;
  setText("recent-hint", failure ? "" : hintFor(page));
  if (failure) say("bad", readFailure(failure, "recent", () => {})); // A new token reloads the list anyway.
}

function hintFor(page) {
  const read = listed.size === 0 ? "No changes." : `As of ${timeOfDay(new Date())}.`;
  const missing = cursor === null && page.complete_since > 0 ? `Deletes up to revision ${count(page.complete_since)} may be missing.` : "";
  return `${read} Keys with a TTL or a lease are not listed. ${notKeptHint(page) || missing}`;
}

function row(version) {
  const { key, kind, revision } = version;
  const undo = async () => {
    if (await putBack(key, revision - 1, say)) load(null);
  };
  const isOffered = !listed.has(key) && kind !== "expiring" && version.time !== null && mayWrite(key);
  const action = isOffered ? rowButton(kind === "delete" ? "Bring back" : "Undo", key, undo) : "";
  listed.add(key);
  return tableRow($("recent-rows"), count(revision), timeOf(version), version.by ?? "unknown", keyLink(key), valueOf(version), version.note ?? "", action);
}

function valueOf(version) {
  if (version.kind !== "put") return element("span", `version-${version.kind}`, version.kind === "delete" ? "deleted" : "expiring");
  if (version.value && version.value.length <= SHORT_VALUE_CHARACTERS) return version.value;
  return element("span", "hint", shortSize(bytesOf(version).length));
}
