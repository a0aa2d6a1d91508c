// Sends a request every second, one at a time.

const PERIOD_MS = 1000;
const TIMEOUT_MS = 2500;

/**
 * Calls `request(signal)` now and every second. Passes each result to `onResponse` or `onFailure`.
 *
 * Returns a function that stops polling and aborts the current request. No callback runs afterwards.
 */
export function poll(request, onResponse, onFailure) {
  let isStopped = false;
  let timer = 0;
  let current = null;

  async function once() {
    const startedAt = performance.now();
    current = new AbortController();
    const timeout = setTimeout(() => current.abort(), TIMEOUT_MS);
    let report;
    try {
      const response = await request(current.signal);
      report = () => onResponse(response);
    } catch (error) {
      report = () => onFailure(error);
    }
    clearTimeout(timeout);
    if (isStopped) return;
    timer = setTimeout(once, Math.max(0, startedAt + PERIOD_MS - performance.now()));
    report();
  }

  once();
  return () => {
    isStopped = true;
    clearTimeout(timer);
    current.abort();
  };
}
