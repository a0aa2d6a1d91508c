// Shows in the header whether the page is live or stale.

import { $, setText } from "./dom.js";
import { age, timeOfDay } from "./text.js";

/** The page is stale after this much silence. The node sends data every second. */
const STALE_MS = 1700;
const CHECK_MS = 100;
const AGE_MS = 1000;

const POLLING_REASONS = {
  delayed: "This page polls the node every second, because a proxy delays the event stream.",
  refused:
    "This page polls the node every second, because the event stream was refused. Either the node has too many open streams (close " +
    "other tabs with this page), or a proxy blocks it.",
};

function showPollingReason(reason) {
  const box = $("polling");
  const losesFocus = reason === "" && box.contains(document.activeElement);
  setText("polling-reason", reason);
  box.hidden = reason === "";
  if (losesFocus) $("token-box").firstElementChild.focus();
}

/**
 * Calls `onChange(state)` whenever the state changes to "live" or "stale".
 *
 * Returns the callbacks for `startFeed`, and `lastHeard()`.
 */
export function startLive(onChange) {
  let state = "connecting";
  /** Time of the last response. Uses Date.now(), because performance.now() may stop while the machine sleeps. */
  let heardAt = null;
  let heardAtText = "";
  /** When we began to wait for the next response; null in a hidden tab. */
  let silentSince = performance.now();

  function setState(next, text) {
    setText("live-text", text);
    if (state === next) return;
    state = next;
    $("live").dataset.state = next;
    showAge();
    onChange(next);
  }

  function failed() {
    if (document.hidden) return;
    setState("stale", heardAt === null ? "No response yet" : `Stale since ${heardAtText}`);
  }

  function showAge() {
    const isStale = state === "stale" && heardAt !== null;
    setText("live-age", isStale ? `(${age((Date.now() - heardAt) / 1000)})` : "");
  }

  setInterval(() => {
    if (silentSince !== null && performance.now() - silentSince > STALE_MS) failed();
  }, CHECK_MS);
  setInterval(showAge, AGE_MS);

  return {
    responded(pollingReason) {
      silentSince = performance.now();
      heardAt = Date.now();
      heardAtText = timeOfDay(new Date());
      setState("live", "Live");
      showPollingReason(POLLING_REASONS[pollingReason] ?? "");
    },
    failed,
    pause() {
      silentSince = null;
    },
    resume() {
      silentSince = performance.now();
    },
    /** The time of day of the last response; empty before the first one. */
    lastHeard: () => heardAtText,
  };
}
