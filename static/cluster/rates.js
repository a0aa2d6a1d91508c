// The samples of the last five minutes, as columns for plots. Pure functions.

import { LATENCIES, RATES } from "./buckets.js";
import { columnOf } from "./pauses.js";

export const SPAN_S = 300;
/** Each node takes its samples at its own times. Two samples describe the same second if they are at most this far apart. */
const SAME_SECOND_S = 0.75;
/** The sample of another member arrives up to this much later than our own. Until then, its previous one stands in for it. */
const DELAY_S = 3;

/** Appends `received` (oldest first) to `kept`. If their times overlap, the received samples replace the kept ones. */
export function merged(kept, received) {
  if (received.length === 0) return kept;
  const all = [...kept.filter(({ at }) => at < received[0].at), ...received];
  const oldest = all.at(-1).at - SPAN_S;
  return increasing(all).filter(({ at }) => at >= oldest);
}

/** A plot needs increasing times. If the clock was set back from 10:05 to 10:03, drops the old samples from 10:03 to 10:05. */
function increasing(samples) {
  const kept = [];
  for (const sample of samples.toReversed()) {
    if (kept.length === 0 || sample.at < kept.at(-1).at) kept.push(sample);
  }
  return kept.toReversed();
}

/**
 * Returns the cluster's sample for each of the serving node's `own` samples. `others` has a list of samples for each other member.
 *
 * Rates are added, and a forwarded request counts only on the leader. Percentiles cannot be added, so the slowest node's are used.
 */
export function combined(own, others) {
  const next = others.map(() => 0);
  return own.map((sample) => {
    const parts = [sample];
    others.forEach((samples, member) => {
      const distance = (index) => Math.abs(samples[index].at - sample.at);
      while (next[member] + 1 < samples.length && distance(next[member] + 1) <= distance(next[member])) next[member] += 1;
      const isAwaited = next[member] === samples.length - 1 && samples.at(-1).at < sample.at && isCurrent(samples, own);
      if (isAwaited || (samples.length > 0 && distance(next[member]) <= SAME_SECOND_S)) parts.push(samples[next[member]]);
    });
    const known = (field) => parts.filter((part) => Number.isFinite(part[field]));
    const served = (part, field) => Math.max(0, part[field] - (part[`forwarded_${field}`] ?? 0));
    const row = { ...sample };
    for (const field of RATES) row[field] = known(field).reduce((sum, part) => sum + served(part, field), null);
    for (const field of LATENCIES) row[field] = known(field).reduce((most, part) => Math.max(most, part[field]), null);
    return row;
  });
}

/** Whether the samples of another member keep up with our `own`. */
export function isCurrent(samples, own) {
  return samples.length > 0 && samples.at(-1).at >= (own.at(-1)?.at ?? 0) - DELAY_S;
}

/** Returns a column of times and a column per field. */
export function columns(rows, fields) {
  return [rows.map(({ at }) => at), ...fields.map((field) => columnOf(rows, field))];
}

/** Returns the indexes of values with a gap on both sides. They are drawn as dots, because a line needs two points. */
export function isolated(column) {
  const isGap = (row) => row < 0 || row >= column.length || column[row] === null;
  return column.flatMap((_value, row) => (!isGap(row) && isGap(row - 1) && isGap(row + 1) ? [row] : []));
}
