// Live plots, drawn by uPlot.

import { bucketed } from "./buckets.js";
import { $, addPair, element, setText } from "../dom.js";
import { isUp } from "./health.js";
import { LABEL_WIDTH_PX, lineLabels } from "./line-labels.js";
import { columns, combined, isCurrent, isolated, merged, SPAN_S } from "./rates.js";
import { axisLabel, decimal, latency, timeOfDay } from "../text.js";

const TICK_S = 60;
const AXIS_FONT = "11px system-ui, sans-serif";
/** Lowest value for the top of the y axis. Without it, an idle cluster's noise would fill the plot. */
const MIN_TOP = 10;

/** Dash patterns, in pixels. */
const SOLID = [];
const DASHED = [5, 3];

const PLOTS = [
  {
    id: "plot-requests",
    title: "Requests",
    unit: "per second",
    format: decimal,
    lines: [
      { field: "gets_per_s", name: "Reads", colour: "--plot-get", dash: SOLID },
      { field: "puts_per_s", name: "Writes", colour: "--plot-put", dash: SOLID },
      { field: "deletes_per_s", name: "Deletes", colour: "--plot-delete", dash: SOLID },
    ],
  },
  {
    id: "plot-latency",
    title: "Latency",
    unit: "milliseconds, slowest node",
    format: latency,
    lines: [
      { field: "put_p50_ms", name: "PUT p50", colour: "--plot-put", dash: SOLID },
      { field: "put_p99_ms", name: "PUT p99", colour: "--plot-put", dash: DASHED },
      { field: "get_p50_ms", name: "GET p50", colour: "--plot-get", dash: SOLID },
      { field: "get_p99_ms", name: "GET p99", colour: "--plot-get", dash: DASHED },
    ],
  },
  {
    id: "plot-errors",
    title: "Errors",
    unit: "per second",
    format: decimal,
    minTop: 1, // A single error is only 0.2 per second in its bucket.
    lines: [{ field: "errors_per_s", name: "Status 5xx", colour: "--plot-error", dash: SOLID, isFilled: true }],
  },
  {
    id: "plot-writes",
    title: "Writes in the log",
    unit: "per second",
    format: decimal,
    lines: [{ field: "writes_applied_per_s", name: "Applied", colour: "--plot-put", dash: SOLID, isFilled: true }],
  },
];

export function startPlots() {
  const plots = PLOTS.map(makePlot);
  let samples = [];
  /** Maps node ids to the samples of the other members. */
  const others = new Map();
  let [cluster, elections] = [null, []];
  let frame = 0;
  const show = () => {
    frame = 0;
    const rows = bucketed(combined(samples, [...others.values()]));
    for (const plot of plots) plot.show(rows, elections);
    setText("plots-scope", cluster === null ? "" : scope(cluster, samples, others));
  };
  // Draws at most once per frame, because many samples arrive at once when the tab becomes visible.
  const showSoon = () => {
    frame ||= requestAnimationFrame(show);
  };
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => plots.forEach((plot) => plot.redraw()));
  return {
    add(received) {
      samples = merged(samples, received);
      showSoon();
    },
    addOfMembers(received) {
      for (const nodeId of new Set(received.map((sample) => sample.node_id))) {
        others.set(nodeId, merged(others.get(nodeId) ?? [], received.filter((sample) => sample.node_id === nodeId)));
      }
      showSoon();
    },
    /** `found` is a list of {at, node_id}. */
    markElections(found) {
      elections = found;
      showSoon();
    },
    setCluster(state) {
      cluster = state;
    },
    clear() {
      samples = [];
      others.clear();
      showSoon();
    },
  };
}

/** Says whose requests the plots lack. A member that went down while we gathered its samples lacks none. */
function scope({ status, members }, own, others) {
  const isMissing = (member) => {
    const samples = others.get(member.node_id) ?? [];
    return member.node_id !== status.node_id && !isCurrent(samples, own) && (samples.length === 0 || isUp(member, status.node_id) !== false);
  };
  const missing = members.filter(isMissing).map((member) => member.node_id);
  return missing.length === 0 ? "All nodes together" : `Without the requests to ${missing.join(", ")}`;
}

function makePlot(plan) {
  const [root, unit, picture, legend] = [$(plan.id), element("span", "plot-unit"), element("div", "plot-picture"), element("dl", "legend")];
  root.append(element("h3", "plot-title", `${plan.title} `, unit), picture, legend);
  picture.setAttribute("role", "img");
  const values = plan.lines.map((line) => addPair(legend, swatch(line), line.name));
  let newest = null;
  let marks = [];

  /** Fills the legend from the sample at index `row`, or from the newest if `row` is null. */
  const showNumbers = (row) => {
    const at = row === null ? undefined : chart.data[0][row];
    const sample = at === undefined ? newest : sampleAt(chart, plan, row);
    plan.lines.forEach(({ field }, index) => setText(values[index], plan.format(sample?.[field])));
    setText(unit, at === undefined ? plan.unit : `at ${timeOfDay(new Date(at * 1000))}`);
  };
  const chart = makeChart(plan, picture, showNumbers, (drawn) => drawElections(drawn, marks));
  showNumbers(null);
  new ResizeObserver(([{ contentRect }]) => {
    if (contentRect.width > 0) chart.setSize({ width: Math.floor(contentRect.width), height: contentRect.height });
  }).observe(picture);

  return {
    show(samples, elections) {
      newest = samples.at(-1) ?? null;
      marks = elections.filter(({ at }) => newest !== null && at >= newest.at - SPAN_S);
      chart.setData(columns(samples, plan.lines.map(({ field }) => field)));
      root.classList.toggle("is-empty", newest === null);
      showNumbers(chart.cursor.idx ?? null);
      picture.setAttribute("aria-label", description(plan, newest, marks));
    },
    redraw: () => chart.redraw(),
  };
}

function description(plan, sample, elections) {
  const numbers = plan.lines.map(({ field, name }) => `${name} ${plan.format(sample?.[field])}`);
  const marked = elections.map(({ at, node_id: nodeId }) => ` ${nodeId} elected at ${timeOfDay(new Date(at * 1000))}.`);
  return `Plot, last five minutes. ${plan.title}, ${plan.unit}, now: ${numbers.join(", ")}.${marked.join("")}`;
}

/** Draws a vertical line for each election. Above it stands the winner, unless a later election needs the room. */
function drawElections(chart, elections) {
  const { ctx, bbox } = chart;
  const scale = devicePixelRatio;
  let free = Infinity;
  ctx.save();
  ctx.fillStyle = colourOf("--warn");
  ctx.strokeStyle = `${colourOf("--warn")}b0`;
  ctx.lineWidth = scale;
  ctx.font = AXIS_FONT.replace(/\d+/, (size) => size * scale);
  [ctx.textAlign, ctx.textBaseline] = ["left", "bottom"];
  ctx.setLineDash(SOLID);
  for (const { at, node_id: nodeId } of elections.toReversed()) {
    const x = Math.round(chart.valToPos(at, "x", true)) + 0.5;
    if (!(x >= bbox.left && x <= bbox.left + bbox.width + 1)) continue;
    ctx.beginPath();
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
    const label = `${nodeId} elected`;
    const { width } = ctx.measureText(label);
    const left = Math.max(0, Math.min(x - width / 2, ctx.canvas.width - width));
    if (left + width > free) continue;
    ctx.fillText(label, left, bbox.top - 2 * scale);
    free = left - 6 * scale;
  }
  ctx.restore();
}

function sampleAt(chart, plan, row) {
  return Object.fromEntries(plan.lines.map(({ field }, index) => [field, chart.data[index + 1]?.[row]]));
}

function swatch({ colour, dash }) {
  const make = (name, attributes) => {
    const made = document.createElementNS("http://www.w3.org/2000/svg", name);
    for (const [attribute, value] of Object.entries(attributes)) made.setAttribute(attribute, value);
    return made;
  };
  const picture = make("svg", { class: `swatch ${colour.slice(2)}`, width: 24, height: 8, "aria-hidden": "true" });
  picture.append(make("line", { x1: 1, x2: 23, y1: 4, y2: 4, "stroke-dasharray": dash.join(" ") }));
  return picture;
}

/** `onPoint` gets the index of the sample under the mouse pointer, or null. `onDraw` gets the chart after its lines are drawn. */
function makeChart(plan, picture, onPoint, onDraw) {
  const options = {
    width: picture.clientWidth || 320,
    height: picture.clientHeight || 140,
    padding: [16, LABEL_WIDTH_PX, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, points: { size: 7 }, sync: { key: "rates" } },
    scales: {
      x: { time: true, range: (_chart, _first, last) => [(last ?? Date.now() / 1000) - SPAN_S, last ?? Date.now() / 1000] },
      y: { range: (_chart, _least, most) => [0, Math.max(plan.minTop ?? MIN_TOP, most ?? 0) * 1.08] },
    },
    axes: [timeAxis(), valueAxis()],
    series: [{}, ...plan.lines.map((line) => series(line))],
    hooks: { setCursor: [(chart) => onPoint(chart.cursor.idx ?? null)], draw: [onDraw, lineLabels(plan.lines)] },
  };
  return new globalThis.uPlot(options, [[], ...plan.lines.map(() => [])], picture);
}

function series({ colour, dash, isFilled }) {
  return {
    stroke: () => colourOf(colour),
    fill: isFilled ? () => `${colourOf(colour)}22` : undefined,
    width: 1.6,
    dash,
    points: { show: false, size: 4, filter: (chart, index, isShown) => (isShown ? null : isolated(chart.data[index])) },
  };
}

function timeAxis() {
  return { ...axis(), grid: { show: false }, size: 28, gap: 9, incrs: [TICK_S], values: (_chart, times) => times.map(hourAndMinute), space: 40 };
}

function valueAxis() {
  return { ...axis(), size: 40, space: 32, values: (_chart, values) => values.map(axisLabel) };
}

function axis() {
  const line = () => colourOf("--line");
  return {
    stroke: () => colourOf("--muted"),
    font: AXIS_FONT,
    gap: 4,
    grid: { stroke: line, width: 1 },
    ticks: { show: false },
  };
}

function hourAndMinute(seconds) {
  return timeOfDay(new Date(seconds * 1000)).slice(0, -":00".length);
}

function colourOf(property) {
  return getComputedStyle(document.documentElement).getPropertyValue(property).trim();
}
