// The Services view, and the mark in the header that every view shows for a failed service.
//
// The records are polled. A watch would send 100 events a second for 1,000 instances, would need a
// connection for each prefix of the token, and would not report that an instance has fallen silent.

import { ErrorResponse, isRequestError, token } from "../api.js";
import { $, setText, showMessage } from "../dom.js";
import { readFailure } from "../keys/messages.js";
import { spelledOut } from "../keys/names.js";
import { onRights } from "../rights.js";
import { count } from "../text.js";
import { showCards } from "./cards.js";
import { keepRedrawing, nextRedraw, now } from "./clock.js";
import { expireHistories } from "./history.js";
import { listRecords, mayReadService, readablePrefixes } from "./listing.js";
import { agedBy, isUpToDate, servicesIn } from "./overview.js";
import { SERVICES_PREFIX } from "./records.js";

/** @import { Listing } from "./listing.js" */
/** @import { Service } from "./overview.js" */

/** The pause between two reads while this view is shown, and while another view is. */
const SHOWN_PAUSE_MS = 1000;
const BACKGROUND_PAUSE_MS = 4000;
/** The time that a slow read may take without interrupting green. */
const SLOW_READ_MS = 3000;
/** After a save, the shorter pause applies to at most this many reads. A trial of `run` takes 10 s. */
const MAX_QUICK_READS = 30;
/** How many services the header names. */
const MAX_NAMED = 3;

/** @type {Service[]} */
let services = [];
/**
 * The names of the services that the page has seen, but may no longer read.
 * @type {string[]}
 */
let unreadable = [];
/** When the ages of their records were last known. Without a leader, those ages stand still. */
let agesKnownAt = -Infinity;
/** @type {((listing: Listing | null) => void)[]} */
const listeners = [];
let quickReads = { left: 0, areWanted: () => false };
/** @type {(time: number) => boolean} */
let needsReadBy = () => false;
/** What the node has last told about itself. */
let node = { appliedIndex: 0, hasLeader: true };
/**
 * The node's applied index at the start of the last read that succeeded.
 * @type {number | null}
 */
let readIndex = null;
let hasRights = false;
/** Counts the calls of `restart`. A response is ignored if there has been one since its request. */
let restarts = 0;
let timer = 0;

export function startServices() {
  onRights(() => {
    hasRights = true;
    readIndex = null;
    restart();
  });
  // The prefixes of a new token are not known until its rights have been read.
  token.onSet(() => {
    hasRights = false;
    restart();
  });
  let wasShown = isShown();
  addEventListener("hashchange", () => {
    if (isShown() && !wasShown) restart();
    wasShown = isShown();
  });
  document.addEventListener("visibilitychange", restart);
  keepRedrawing(() => isShown() && services.length > 0 && showList());
  return { onCluster };
}

/**
 * Calls `listener` after each read of the records. It gets null if the read has failed, or if the
 * node has no leader, and so may lack reports.
 * @param {(listing: Listing | null) => void} listener
 */
export function onServices(listener) {
  listeners.push(listener);
}

export function knownServices() {
  return services;
}

/** Returns the known services, and the time at which their records had the ages that they give. */
export function lastRead() {
  return { services, readAt: agesKnownAt };
}

/**
 * For a short time, reads the records as often as the Services view does.
 * @param {() => boolean} areWanted
 */
export function readOftenWhile(areWanted) {
  quickReads = { left: MAX_QUICK_READS, areWanted };
  readIndex = null; // The node may not have told us of the save yet.
  if (areWanted()) restart();
}

/**
 * Shortens a pause if something on the page needs newer records by its end.
 * @param {(time: number) => boolean} isNeededBy
 */
export function readSoonIf(isNeededBy) {
  needsReadBy = isNeededBy;
}

/** @param {{status: {applied_index: number, leader_id: string | null}}} state */
function onCluster({ status }) {
  node = { appliedIndex: status.applied_index, hasLeader: Boolean(status.leader_id) };
  byId("services-stale").hidden = node.hasLeader;
}

/** @param {string} id */
function byId(id) {
  return /** @type {HTMLElement} */ ($(id));
}

function isShown() {
  return !byId("services").hidden;
}

function restart() {
  expireHistories();
  restarts += 1;
  clearTimeout(timer);
  if (hasRights && !document.hidden) refresh();
}

/** Reads and shows the records, and schedules the next read. */
async function refresh() {
  const own = restarts;
  const { appliedIndex, hasLeader } = node;
  // If there were no records, and nothing has been written since, the header needs no read.
  const isNeeded = isShown() || services.length > 0 || appliedIndex !== readIndex;
  try {
    if (isNeeded) {
      // The node's own copy is good enough for the header, and costs the leader nothing.
      const listing = await listRecords({ isStale: !isShown() || !hasLeader });
      if (own !== restarts) return;
      readIndex = appliedIndex;
      show(listing);
    } else {
      listeners.forEach((listener) => listener({ items: [], readAt: now() }));
    }
  } catch (error) {
    if (!isRequestError(error)) throw error;
    if (own !== restarts) return;
    if (error instanceof ErrorResponse && ["unauthorized", "forbidden"].includes(error.code)) {
      readIndex = null;
      showRefusal(error);
      if (error.code === "unauthorized") return; // Only another token can help, and that restarts the reads.
    } else {
      showOutOfDate(/** @type {Error} */ (error));
    }
  }
  quickReads.left = quickReads.areWanted() ? quickReads.left - 1 : 0;
  const isUrgent = isShown() || quickReads.left > 0 || needsReadBy(now() + BACKGROUND_PAUSE_MS + SLOW_READ_MS);
  timer = setTimeout(refresh, isUrgent ? SHOWN_PAUSE_MS : BACKGROUND_PAUSE_MS);
}

/** @param {Listing | null} listing Null if the node has refused to show the records. */
function show(listing) {
  const seen = [...unreadable, ...services.map(({ name }) => name)];
  unreadable = seen.filter((name) => listing === null || !mayReadService(name));
  services = servicesIn(listing?.items ?? []);
  const unknown = unreadable.length === 0 ? "" : `State unknown, because the token may no longer read it: ${someOf(unreadable)}`;
  showInHeader(services.filter(({ needsAttention }) => needsAttention), unknown);
  if (listing !== null && node.hasLeader) agesKnownAt = listing.readAt;
  const mayRead = readablePrefixes(SERVICES_PREFIX).length > 0;
  byId("no-services").hidden = services.length > 0 || unknown !== "";
  setText("no-services-title", mayRead ? "No services yet" : "Your token may not read any service");
  byId("no-services-rights").hidden = mayRead;
  showMessage("services-message", unknown ? "warn" : "none", unknown);
  showList();
  listeners.forEach((listener) => listener(node.hasLeader ? listing : null));
}

function showList() {
  const seconds = (nextRedraw() - agesKnownAt) / 1000;
  const aged = services.map((service) => agedBy(service, seconds));
  showCards(aged);
  setText("services-count", aged.length === 0 ? "" : summaryOf(aged));
}

/** @param {Error} error */
function showOutOfDate(error) {
  showMessage("services-message", "bad", `The list is out of date. ${error.message}`);
  listeners.forEach((listener) => listener(null));
}

/** @param {ErrorResponse} error */
function showRefusal(error) {
  show(null);
  byId("no-services").hidden = true;
  // `readFailure` opens the token box. Another view may need no token, so it must not get that box.
  if (!isShown()) return;
  const text = readFailure(error, "services", () => {}); // A new token restarts the reads anyway.
  showMessage("services-message", "bad", text);
}

/** @param {Service[]} all */
function summaryOf(all) {
  const done = all.filter(isUpToDate);
  return `${count(done.length)} of ${count(all.length)} up to date`;
}

/** @param {string[]} names */
function someOf(names) {
  const more = names.length > MAX_NAMED ? ` and ${count(names.length - MAX_NAMED)} more` : "";
  return names.slice(0, MAX_NAMED).map((name) => spelledOut(name)).join(", ") + more;
}

/**
 * @param {Service[]} failed
 * @param {string} unknown Names the services that can no longer be read, if there are any.
 */
function showInHeader(failed, unknown) {
  const failures = failed.length === 0 ? "" : `Failed or down: ${someOf(failed.map(({ name }) => name))}`;
  const text = [failures, unknown].filter(Boolean).join(". ");
  setText("services-alert", text);
  setText("services-mark", (failures && count(failed.length)) + (unknown && "?"));
  byId("to-services").classList.toggle("failed", failed.length > 0);
  byId("to-services").title = text;
}
