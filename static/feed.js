// Receives the cluster's state from an event stream. Falls back to polling every second.

import { getJson } from "./api.js";
import { poll } from "./poll.js";
import { openStream } from "./stream.js";

const PATH = "events";
/** Shortest time between two attempts to open a stream. */
const REOPEN_MS = 1000;
/** How long to wait for a new stream's first event before polling starts. The stream stays open. */
const POLL_AFTER_MS = 700;
/** While polling, a stream is tried again this often. */
const RETRY_STREAM_MS = 30_000;

/**
 * Calls `listener` while the tab is visible. A hidden tab disconnects, because browsers allow only six connections per host.
 *
 * - `onCluster(state)`, `onRates(samples, isAll)`, `onChanges(items, isAll)`: data arrived. `isAll`: it is the whole history.
 * - `onMemberRates(samples)`: samples of the other members arrived.
 * - `onResponse(pollingReason)`: called after each event or successful poll. The reason for polling is "refused", "delayed" or null.
 * - `onFailure()`: a stream could not be opened, or a poll failed. Not called when an open stream ends.
 * - `onPause()`, `onResume()`: the tab was hidden, or is visible again.
 */
export function startFeed(listener) {
  let closeStream = null;
  let stopPolling = null;
  let reopenTimer = 0;
  let pollTimer = 0;
  let openedAt = 0;
  /** Where the next poll continues, or null to request everything. */
  let position = null;
  let pollingReason = null;

  function open() {
    clearTimers();
    closeStream?.();
    openedAt = performance.now();
    closeStream = openStream(PATH, onEvent, onEnd);
    pollTimer = setTimeout(startPolling, POLL_AFTER_MS);
  }

  function clearTimers() {
    clearTimeout(reopenTimer);
    clearTimeout(pollTimer);
  }

  function onEvent(name, data, isFirst) {
    clearTimeout(pollTimer);
    stopPolling?.();
    stopPolling = pollingReason = null;
    pass(name, data, isFirst);
    listener.onResponse(null);
  }

  function onEnd(reason) {
    clearTimeout(pollTimer);
    closeStream = null;
    if (reason === "refused" || reason === "delayed") {
      pollingReason = reason;
      startPolling();
    } else if (reason === "failed" && stopPolling === null) {
      listener.onFailure();
    }
    const soonest = openedAt + REOPEN_MS - performance.now();
    reopenTimer = setTimeout(open, pollingReason === null ? Math.max(0, soonest) : RETRY_STREAM_MS);
  }

  function startPolling() {
    if (stopPolling !== null) return;
    position = null;
    let isFailing = false;
    const request = (signal) => {
      const after = position === null ? "" : `&samples_after=${position.sample}&changes_after=${position.change}`;
      const membersAfter = position?.memberSample ? `&member_samples_after=${position.memberSample}` : "";
      return getJson(`${PATH}?format=json${after}${membersAfter}`, signal);
    };
    const onResponse = (response) => {
      for (const name of ["cluster", "rates", "changes"]) pass(name, response[name], position === null);
      pass("member_rates", response.member_rates);
      position = positionAfter(position, response);
      listener.onResponse(pollingReason);
      if (isFailing && closeStream === null) open();
      isFailing = false;
    };
    const onFailure = () => {
      isFailing = true;
      position = null; // The node may have restarted by the next response.
      listener.onFailure();
    };
    stopPolling = poll(request, onResponse, onFailure);
  }

  function pass(name, data, isAll) {
    if (name === "cluster") listener.onCluster(data);
    else if (name === "rates") listener.onRates(data.samples, isAll);
    else if (name === "member_rates") listener.onMemberRates(data.samples);
    else listener.onChanges(data.items, isAll);
  }

  function pause() {
    clearTimers();
    closeStream?.();
    stopPolling?.();
    closeStream = stopPolling = null;
    listener.onPause();
  }

  document.addEventListener("visibilitychange", () => {
    if (document.hidden) {
      pause();
    } else {
      listener.onResume();
      if (pollingReason !== null) startPolling();
      open();
    }
  });
  if (document.hidden) listener.onPause();
  else open();
}

/**
 * Returns where the next poll continues.
 * Returns null if the node restarted or another node responded, because the old sample and change numbers are invalid.
 */
function positionAfter(position, { cluster: { status }, rates, changes, member_rates: memberRates }) {
  const { node_id: node, uptime_seconds: uptime } = status;
  if (position !== null && (node !== position.node || uptime < position.uptime)) return null;
  return {
    node,
    uptime,
    sample: rates.samples.at(-1)?.number ?? position?.sample ?? 0,
    change: changes.items.at(-1)?.number ?? position?.change ?? 0,
    memberSample: memberRates?.samples.at(-1)?.number ?? position?.memberSample ?? 0,
  };
}
