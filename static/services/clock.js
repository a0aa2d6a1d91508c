// The clock by which a report grows old while the page shows it.

const REDRAW_MS = 500;

let offsetMs = -Infinity;

/** Returns a time in ms that never goes back. Unlike `performance.now()`, it runs on while the machine sleeps. */
export function now() {
  offsetMs = Math.max(offsetMs, Date.now() - performance.now());
  return performance.now() + offsetMs;
}

/** Returns the time until which whatever is drawn now may stay on the screen. */
export function nextRedraw() {
  return now() + REDRAW_MS;
}

/**
 * Calls `redraw` regularly, because green must also end if no read returns.
 * @param {() => void} redraw
 */
export function keepRedrawing(redraw) {
  setInterval(redraw, REDRAW_MS);
  document.addEventListener("visibilitychange", redraw);
}
