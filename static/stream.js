// One stream of server-sent events.

/** Timeout for the first event. The node sends it at once, so a timeout means that a proxy buffers the stream. */
const FIRST_EVENT_MS = 3000;
/** The node sends an event every second. If the stream is silent for this long, it is closed. */
const SILENCE_MS = 5000;
const NAMES = ["cluster", "rates", "changes", "member_rates"];

/**
 * Opens a stream, and calls `onEvent(name, data, isFirst)` for each event. `isFirst` marks the first event with that name,
 * which contains the whole history.
 *
 * Calls `onEnd(reason)` once. The reason is "refused" (by the node or a proxy), "delayed" (no first event), "failed" (no connection)
 * or "ended" (after at least one event). Returns a function that closes the stream without calling `onEnd`.
 */
export function openStream(path, onEvent, onEnd) {
  const source = new EventSource(path);
  const received = new Set();
  let timer = setTimeout(() => end("delayed"), FIRST_EVENT_MS);

  function close() {
    clearTimeout(timer);
    source.close();
  }
  function end(reason) {
    close();
    onEnd(reason);
  }
  for (const name of NAMES) {
    source.addEventListener(name, ({ data }) => {
      clearTimeout(timer);
      timer = setTimeout(() => end("ended"), SILENCE_MS);
      const isFirst = !received.has(name);
      received.add(name);
      onEvent(name, JSON.parse(data), isFirst);
    });
  }
  // EventSource reconnects after some errors, but not all. So we always close it, and the caller reopens it.
  source.addEventListener("error", () => {
    if (received.size > 0) end("ended");
    else end(source.readyState === EventSource.CLOSED ? "refused" : "failed");
  });
  return close;
}
