// Turns samples, one for each second, into the points of the plots. Pure functions.

/** @typedef {{at: number} & Record<string, number | null>} Sample */

/** With a point for each second, light traffic would jump between 0 and 1, and look like a comb. */
const BUCKET_S = 5;
/** The plots show a gap between samples that are further apart than this. */
const GAP_S = 2.5;

export const RATES = ["gets_per_s", "puts_per_s", "deletes_per_s", "errors_per_s"];
export const LATENCIES = ["put_p50_ms", "put_p99_ms", "get_p50_ms", "get_p99_ms"];

/**
 * Returns a point for each bucket, at the time of the bucket's last sample. A point without values
 * stands for each gap in the samples, however short the gap is.
 * @param {Sample[]} samples Oldest first.
 * @returns {Sample[]}
 */
export function bucketed(samples) {
  const runs = split(samples, (before, sample) => sample.at - before.at > GAP_S);
  return runs.flatMap((run, index) => {
    const next = runs.at(index + 1);
    const gap = next === undefined ? [] : [{ at: (endOf(run) + next[0].at) / 2 }];
    return [...bucketsOf(run).map(pointOf), ...gap];
  });
}

/**
 * Buckets end at fixed times, such as 10:00:05 and 10:00:10, so a line keeps its shape as it moves.
 * The last bucket may have only one sample so far. It borrows samples from the bucket before it,
 * or else the end of the line would jump every second.
 * @param {Sample[]} run Samples without a gap.
 */
function bucketsOf(run) {
  const buckets = split(run, (before, sample) => Math.ceil(before.at / BUCKET_S) !== Math.ceil(sample.at / BUCKET_S));
  const last = run.filter(({ at }) => at > endOf(run) - BUCKET_S);
  return buckets.with(-1, last);
}

/**
 * A rate is the bucket's mean. Percentiles have no meaningful mean, so a latency is the bucket's
 * highest, which also keeps one slow second visible.
 * @param {Sample[]} bucket
 */
function pointOf(bucket) {
  /** @type {Sample} */
  const point = { at: endOf(bucket) };
  for (const field of [...RATES, "writes_applied_per_s", ...LATENCIES]) {
    const values = bucket.flatMap((sample) => sample[field] ?? []);
    if (values.length === 0) continue;
    point[field] = LATENCIES.includes(field) ? Math.max(...values) : mean(values);
  }
  return point;
}

/** @param {number[]} values */
function mean(values) {
  return values.reduce((sum, value) => sum + value) / values.length;
}

/** @param {Sample[]} samples */
function endOf(samples) {
  return samples[samples.length - 1].at;
}

/**
 * Cuts the list between all neighbours for which `isBoundary` is true.
 * @param {Sample[]} samples
 * @param {(before: Sample, sample: Sample) => boolean} isBoundary
 */
function split(samples, isBoundary) {
  /** @type {Sample[][]} */
  const parts = [];
  samples.forEach((sample, index) => {
    if (index === 0 || isBoundary(samples[index - 1], sample)) parts.push([]);
    parts[parts.length - 1].push(sample);
  });
  return parts;
}
