// Lets a line continue through a short pause between requests. Pure functions.
//
// Services report every 10 s, so on a quiet cluster only every second bucket has a latency. Without
// this, such a line would be a row of dots.

import { RATES } from "./buckets.js";

/** @import { Sample } from "./buckets.js" */

/** Values that are further apart than this are not joined. */
const LONGEST_PAUSE_S = 17.5;

/**
 * Returns a field's values for uPlot, which ends a line at `null`, and draws it across `undefined`.
 * @param {Sample[]} points
 * @param {string} field
 */
export function columnOf(points, field) {
  /** @type {(number | null | undefined)[]} */
  const column = points.map((point) => point[field] ?? null);
  /** @type {number | null} */
  let previous = null;
  for (const [row, point] of points.entries()) {
    if (column[row] !== null) {
      if (previous !== null && point.at - points[previous].at <= LONGEST_PAUSE_S) {
        column.fill(undefined, previous + 1, row);
      }
      previous = row;
    } else if (isOutage(point)) {
      previous = null;
    }
  }
  return column;
}

/**
 * Every sample has rates, even if there was no request.
 * @param {Sample} point
 */
function isOutage(point) {
  return RATES.every((rate) => point[rate] === undefined);
}
