// The Locks view: lists locks and leases while it is visible, and ends them.

import { changeFailure, endLease, isRequestError, listLeases, listLocks, readLease, releaseLock } from "../api.js";
import { $, element, onClick, setText, showMessage } from "../dom.js";
import { confirmEndLease, confirmRelease } from "../keys/dialogs.js";
import { readFailure } from "../keys/messages.js";
import { showText } from "../keys/names.js";
import { holderOf, waitersOf } from "../keys/ties.js";
import { keyLink, rowButton, startPrefix, tableRow } from "./parts.js";
import { poll } from "../poll.js";
import { noticeLeaving } from "../navigation.js";
import { clusterHasTokens, mayEndLease, mayRead, mayWrite } from "../rights.js";
import { age, count, DASH } from "../text.js";
import { followSwitch } from "../values/masks.js";

/** `cursors` leads to the shown page; `next` to the one after it. `rows` has the elements by what they show. */
const LISTS = [
  { name: "locks", cells: lockCells, cursors: [], next: null, rows: new Map() },
  { name: "leases", cells: leaseCells, cursors: [], next: null, rows: new Map() },
];

let prefix = null;
let stopPolling = () => {};
/** The message of the last read, if it failed. */
let failure = "";

const say = (level, text) => showMessage("locks-message", level, text);

export function startLocks() {
  const onPrefix = (keepsMessage) => {
    for (const list of LISTS) Object.assign(list, { cursors: [], rows: new Map() });
    if (!keepsMessage) say("none", (failure = ""));
    restart();
  };
  prefix = startPrefix("locks", onPrefix, mayRead);
  document.addEventListener("visibilitychange", restart);
  for (const list of LISTS) {
    const turn = (cursors) => {
      list.cursors = cursors;
      restart();
    };
    onClick(`${list.name}-next`, () => turn([...list.cursors.filter((each) => each !== list.next), list.next]));
    onClick(`${list.name}-previous`, () => turn(list.cursors.slice(0, -1)));
  }
}

function restart() {
  stopPolling();
  if ($("locks").hidden || document.hidden || prefix() === null) return;
  const [locks, leases] = LISTS.map(({ cursors }) => (cursors.length > 0 ? { cursor: cursors.at(-1) } : {}));
  const read = (signal) => Promise.all([listLocks({ prefix: prefix(), ...locks }, signal), listLeases(leases, signal)]);
  stopPolling = poll(read, showPages, showFailure);
}

function showPages(pages) {
  if (failure && $("locks-message").textContent === failure) say("none", "");
  failure = "";
  LISTS.forEach((list, index) => show(list, pages[index][list.name], pages[index].next_cursor));
}

function showFailure(error) {
  if (error.status >= 500 || error.status === undefined) {
    return say("bad", (failure = `The lists are out of date. ${isRequestError(error) ? error.message : "The node did not respond in time."}`));
  }
  stopPolling(); // It takes another token or another prefix.
  for (const list of LISTS) show(list, [], null);
  for (const { name } of LISTS) $(`no-${name}`).hidden = true;
  say("bad", (failure = readFailure(error, "locks", () => {})));
}

/** Keeps the rows in which only the time has changed, so that they keep the focus and the selection. */
function show(list, items, next) {
  const body = $(`${list.name}-rows`);
  const rows = new Map();
  for (const { expires_in: left, ...item } of items) {
    const id = JSON.stringify(item);
    const row = list.rows.get(id) ?? tableRow(body, ...list.cells(item));
    setText(row.querySelector(".left"), duration(left));
    rows.set(id, row);
  }
  const wanted = [...rows.values()];
  for (const row of [...body.rows]) if (!wanted.includes(row)) row.remove();
  wanted.forEach((row, index) => body.rows[index] === row || body.insertBefore(row, body.rows[index] ?? null));
  Object.assign(list, { rows, next });
  body.parentNode.hidden = items.length === 0;
  $(`no-${list.name}`).hidden = items.length > 0;
  $(`${list.name}-next`).hidden = next === null;
  $(`${list.name}-previous`).hidden = list.cursors.length === 0;
}

function duration(text) {
  return text === null ? DASH : age(Math.ceil(parseFloat(text)));
}

function lockCells(lock) {
  const { key, lease, owner, fence } = lock;
  let action = "";
  // Deleting the key of a session would lose its value, which may outlast the session.
  if (lease !== null && mayEndLease(owner)) action = rowButton("End session", key, () => end(lease));
  if (lease === null && fence !== null && mayWrite(key)) action = rowButton("Release", key, () => release(lock));
  const holder = element("span");
  followSwitch(holder, () => showText(holder, holderOf(lock)));
  return [keyLink(key), holder, waitersOf(lock), "", action];
}

function leaseCells({ id, name, owner, key_count: keys, ttl }) {
  const action = mayEndLease(owner) ? rowButton("End", `lease ${id}`, () => end(id)) : "";
  const tokenName = owner ?? (clusterHasTokens() ? "(admin)" : DASH);
  return [String(id), name, tokenName, count(keys), duration(ttl), "", action];
}

async function release(lock) {
  if (await confirmRelease(lock.key, holderOf(lock))) await change(() => releaseLock(lock), "The lock was released.");
}

async function end(id) {
  const hasLeft = noticeLeaving();
  let lease;
  try {
    lease = await readLease(id);
  } catch (error) {
    if (!isRequestError(error)) throw error;
    return say("bad", error.message);
  }
  if (!hasLeft() && (await confirmEndLease(lease))) await change(() => endLease(id), `Lease ${id} has ended.`);
}

async function change(send, done) {
  say("none", "");
  try {
    await send();
    say("ok", done);
  } catch (error) {
    if (!isRequestError(error)) throw error;
    if (error.code === "fence_lost") say("warn", "Nothing was changed: that holder no longer has the lock.");
    else say("bad", error.status === 401 ? readFailure(error, "release", () => {}) : changeFailure(error, "Look at the list."));
  }
}
