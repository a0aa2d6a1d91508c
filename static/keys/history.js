// The history of one key: who changed it last, and its versions with what each one changed.

import { isRequestError, listNames, readHistory, readVersion } from "../api.js";
import { $, element, onClick, setText } from "../dom.js";
import { download } from "./copy.js";
import { compareValues } from "./diff-table.js";
import { readFailure, showAtValue } from "./messages.js";
import { showKey, showText } from "./names.js";
import { currentStep, focusInPanel, inThisStep, nextStep, showPart } from "./panel.js";
import { queueOf } from "./ties.js";
import { putBack } from "./undo.js";
import { failureMessage } from "../read-failure.js";
import { mayReadHistoryOf, mayWrite, onRights } from "../rights.js";
import { serial, shortSize, timeOf } from "../text.js";

/** The key in the value view. */
let described = null;
/** The key whose versions are shown. */
let key = null;
/** Its versions without their values, the newest first. */
let versions = [];
/** The version whose difference is shown, with its `bytes`; or null. */
let chosen = null;
/** Why no version can be put back now; or "". */
let obstacle = "";
const failure = failureMessage("value-message");

/** `onBack()` leaves the history. `onWritten(key, revision)` is called after a version was put back. */
export function startHistory({ onBack, onWritten }) {
  onClick("history-back", onBack);
  onClick("download-version", () => download(key, chosen.bytes));
  onClick("put-back", async () => {
    const own = key;
    const say = (level, text) => own === key && !$("history").hidden && showAtValue(level, text);
    const written = await putBack(own, chosen, say);
    if (!written) return;
    onWritten(own, written.revision);
    if (own !== key || $("history").hidden) return;
    showChosen(null);
    focusInPanel($("history-back"));
    reloadHistory();
  });
  $("versions").addEventListener("change", (event) => choose(Number(event.target.value)));
  onRights(() => {
    if (described !== null) showLastChange(described);
    showChosen(chosen);
  });
}

/** Shows who has written a key's value, if the token may know. */
export async function showLastChange(item) {
  const isSame = described?.key === item.key && described.revision === item.revision;
  described = item;
  const isKnown = mayReadHistoryOf(item.key) && !item.lease && !item.expiresAt;
  if (!isSame || !isKnown) setText("last-change", "");
  if (!isKnown) return;
  try {
    const version = await readVersion(item.key, item.revision, { keys_only: true });
    if (item !== described || !version?.time) return;
    const note = version.note ? `: “${version.note}”` : "";
    showText($("last-change"), `Changed ${version.by ? `by ${version.by} ` : ""}at ${timeOf(version)}${note}`);
  } catch (error) {
    if (!isRequestError(error)) throw error; // The value is of use without this line. "History" shows the error.
  }
}

export function showHistory(name) {
  [key, versions] = [name, []];
  showKey($("history-title"), key);
  $("versions").replaceChildren();
  setText("history-hint", "Loading…");
  showChosen(null);
  showPart("history");
  showAtValue("none", "");
  $("history-back").focus();
  reloadHistory();
}

/** Reads the versions again, if they are shown. */
export async function reloadHistory() {
  if ($("history").hidden) return;
  const isCurrent = nextStep();
  const found = [];
  let firstPage = null;
  let page = null;
  let foundObstacle;
  try {
    do {
      page = await readHistory(key, page?.next_cursor);
      firstPage ??= page;
      found.push(...page.versions);
    } while (page.next_cursor !== null);
    // If the newest version has a value, the key is permanent.
    foundObstacle = found.length > 1 && found[0].kind !== "put" ? await obstacleOf(key) : "";
  } catch (error) {
    if (!isCurrent()) return;
    setText("history-hint", "");
    return showFailure(error);
  }
  if (!isCurrent()) return;
  failure.clear();
  [versions, obstacle] = [found, foundObstacle];
  const hadFocus = $("versions").contains(document.activeElement);
  $("versions").replaceChildren(...versions.map(versionRow));
  setText("history-hint", `${obstacle} ${hintFor(firstPage)}`.trim());
  const index = Math.max(0, versions.findIndex(({ revision }) => revision === chosen?.revision));
  if (versions.length === 0) return showChosen(null);
  const input = $("versions").children[index].control;
  input.checked = true;
  if (hadFocus) input.focus();
  await choose(index);
}

/** `putBack` replaces a TTL, but neither a lease nor a lock. */
async function obstacleOf(name) {
  const [item] = (await listNames({ prefix: name, limit: 1 })).items;
  if (item?.key !== name) return "";
  if (item.lock || (await queueOf(name))) return "This key is a lock now, so no version can be restored.";
  return item.lease ? "This key has a lease now, so no version can be restored." : "";
}

function showFailure(error) {
  if (!isRequestError(error)) throw error;
  const retry = () => {
    showAtValue("none", "");
    reloadHistory();
  };
  failure.show(readFailure(error, "value", inThisStep(retry)));
}

function hintFor(page) {
  const [last] = page.forgotten;
  if (last) return `Earlier values were forgotten at revision ${last.revision}${last.by ? ` by ${last.by}` : ""}.`;
  if (versions.length <= 1) return notKeptHint(page) || "No earlier version is kept. Values with a TTL or a lease never are.";
  if (page.gaps?.some(({ kind }) => kind === "older")) return "Older versions are no longer kept.";
  return page.gaps?.length > 0 ? "Some writes that repeated a value are no longer kept." : "";
}

/** Returns a hint if a page of /history is complete only from now on. */
export function notKeptHint(page) {
  return page.complete_since < page.revision ? "" : "No history is kept here. The administrator switches it on with: cloudctl history-rule set";
}

function versionRow(version, index) {
  const input = Object.assign(element("input"), { type: "radio", name: "version", value: index });
  const note = element("bdi", "version-note");
  showText(note, version.note ?? "");
  const what = { put: shortSize(version.size_bytes), delete: "deleted", expiring: "expiring" }[version.kind];
  const cells = [serial(version.revision), timeOf(version), version.by ?? "unknown"].map((text) => element("span", "", text));
  return element("label", "version", input, ...cells, note, element("span", `version-${version.kind}`, what));
}

/** Shows what a version has changed. */
async function choose(index) {
  const isInStep = currentStep();
  const [version, earlier] = [versions[index], versions[index + 1]];
  const isCurrent = () => isInStep() && $("versions").children[index].control.checked;
  if (version.revision !== chosen?.revision) showChosen(null);
  const load = (one) => (one?.kind === "put" ? readVersion(key, one.revision) : one);
  let before, after;
  try {
    [before, after] = await Promise.all([load(earlier), load(version)]);
  } catch (error) {
    return isCurrent() && showFailure(error);
  }
  if (!isCurrent()) return;
  if (after === undefined) return showAtValue("warn", "This version is not kept any more.");
  const head = (one) => `Revision ${one.revision}${{ put: "", delete: ": deleted", expiring: ": not kept" }[one.kind]}`;
  const sides = [before, after].map((one) => ({ head: one ? head(one) : "No earlier version", bytes: one?.bytes ?? null }));
  setText("version-hint", compareValues($("version-diff"), key, ...sides));
  showChosen(after);
}

function showChosen(version) {
  chosen = version;
  const hasValue = version?.kind === "put";
  $("version-box").hidden = $("version-hint").hidden = version === null;
  $("download-version").hidden = !hasValue;
  $("put-back").hidden = !hasValue || version.revision === versions[0].revision || !mayWrite(key) || obstacle !== "";
}
