// Writes each line's name at its end, so that nobody needs colours to tell the lines apart.

import { element } from "../dom.js";

/**
 * The parts of a uPlot chart that the labels need. `over` covers the area within the axes.
 * @typedef {object} Chart
 * @property {HTMLElement} over
 * @property {{height: number}} bbox The same area, in the pixels of the screen.
 * @property {[number[], ...(number | null)[][]]} data The times, and the values of each line.
 * @property {(value: number, scale: string) => number} valToPos
 */

/** The room to the right of a plot. It fits the longest name. */
export const LABEL_WIDTH_PX = 70;
/** The line height of `.line-label` in cluster.css. */
const LABEL_HEIGHT_PX = 13;

/**
 * Returns a function that moves the labels to the ends of a chart's lines.
 * @param {{name: string, colour: string}[]} lines `colour` is the name of a CSS variable.
 */
export function lineLabels(lines) {
  const labels = lines.map(({ name, colour }) => {
    const label = element("span", "line-label", name);
    label.style.color = `var(${colour})`;
    return label;
  });
  return (/** @type {Chart} */ chart) => place(labels, chart);
}

/**
 * @param {HTMLElement[]} labels
 * @param {Chart} chart
 */
function place(labels, chart) {
  const [times, ...columns] = chart.data;
  const ends = columns.flatMap((values, line) => {
    const row = values.findLastIndex((value) => value !== null);
    if (row < 0) return [];
    return { label: labels[line], x: chart.valToPos(times[row], "x"), y: chart.valToPos(values[row] ?? 0, "y") };
  });
  // Of two lines that end at the same height, the later one gets the upper label: p99 before p50.
  ends.reverse().sort((one, other) => one.y - other.y);
  const heights = spread(ends.map(({ y }) => y), chart.bbox.height / devicePixelRatio);
  ends.forEach(({ label, x }, index) => {
    label.style.left = `${Math.round(x)}px`;
    label.style.top = `${Math.round(heights[index])}px`;
  });
  const shown = ends.map(({ label }) => label);
  for (const label of labels) {
    if (!shown.includes(label)) label.remove();
    else if (!label.isConnected) chart.over.append(label);
  }
}

/**
 * Moves labels apart until none covers another. They keep the order of their lines.
 * @param {number[]} wanted The distances from the top, in ascending order.
 * @param {number} bottom No label goes below this.
 */
function spread(wanted, bottom) {
  const heights = [...wanted];
  for (let index = 1; index < heights.length; index += 1) {
    heights[index] = Math.max(heights[index], heights[index - 1] + LABEL_HEIGHT_PX);
  }
  return heights.map((height, index) => {
    const labelsBelow = heights.length - 1 - index;
    return Math.min(height, bottom - labelsBelow * LABEL_HEIGHT_PX);
  });
}
