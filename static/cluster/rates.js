// The samples of the last five minutes, as columns for plots. Pure functions.

export const SPAN_S = 300;
/** The plot shows a gap between samples that are further apart than this. */
const GAP_S = 2.5;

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

/** Returns a column of times and a column per field. Inserts an empty row where samples are missing. */
export function columns(samples, fields) {
  const rows = [];
  samples.forEach((sample, index) => {
    const before = samples[index - 1];
    if (before && sample.at - before.at > GAP_S) rows.push({ at: (before.at + sample.at) / 2 });
    rows.push(sample);
  });
  return [rows.map(({ at }) => at), ...fields.map((field) => rows.map((row) => row[field] ?? null))];
}

/** Returns the indexes of values with a gap on both sides. They are drawn as dots, because a line needs two points. */
export function isolated(column) {
  const isEmpty = (value) => value === null || value === undefined;
  return column.flatMap((value, row) => (!isEmpty(value) && isEmpty(column[row - 1]) && isEmpty(column[row + 1]) ? [row] : []));
}
