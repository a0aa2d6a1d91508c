// Stand-ins for secrets, and for white space at the edges of a value.
//
// Values are laid out and compared with these in them, and only `showText` turns them into masks and
// symbols. So two passwords differ, although both look the same. A stand-in consists of lone
// surrogates, which no UTF-8 text can contain.

export const MASK = "••••••••";

/** The stand-in for a secret is a number, written with these ten digits. */
const SECRET_DIGITS = /[\udd00-\udd09]+/gu;
const SECRET_ZERO = 0xdd00;

export const WHITE_SPACE = [
  { character: " ", standIn: "\udc00", symbol: "␣", name: "space" },
  { character: "\t", standIn: "\udc01", symbol: "⇥", name: "tab" },
  { character: "\n", standIn: "\udc02", symbol: "↵", name: "line break" },
  { character: "\r", standIn: "\udc03", symbol: "CR", name: "carriage return" },
];

/** With more lines than this, a value counts as several lines, even if only one has text. */
const MAX_LINES = 10;
/** How much white space is marked at each edge. Thousands of marks would freeze the browser. */
const MAX_MARKED = 32;

export function secretStandIn(number) {
  return String(number).replace(/\d/g, (digit) => String.fromCharCode(SECRET_ZERO + Number(digit)));
}

export function withMasks(text) {
  return text.replace(SECRET_DIGITS, MASK);
}

/** Splits off the white space around a one-line value. Around several lines, it is no surprise. */
export function edgesOf(text) {
  const middle = text.trim();
  const hasManyLines = text.split("\n", MAX_LINES + 1).length > MAX_LINES;
  if (middle.includes("\n") || hasManyLines) return { start: "", middle: text, end: "" };
  const end = text.slice(text.trimEnd().length);
  return { start: text.slice(0, text.length - middle.length - end.length), middle, end };
}

/** Replaces the white space around a one-line value with stand-ins. */
export function markEdges(text) {
  const { start, middle, end } = edgesOf(text);
  return marked(start) + middle + marked(end);
}

function marked(space) {
  let marks = space.slice(0, MAX_MARKED);
  for (const { character, standIn } of WHITE_SPACE) marks = marks.replaceAll(character, standIn);
  return marks + space.slice(MAX_MARKED);
}
