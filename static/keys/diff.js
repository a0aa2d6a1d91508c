// Compares two texts line by line, and two lines word by word.

/** Limit on compared lines. Equal lines at the start and end do not count. */
const MAX_LINES = 5000;
/**
 * Limit on the product of both line counts. At this size, a diff takes 20 MB and 50 ms.
 * Above it, lines are simply paired by position.
 */
const MAX_COMPARED = 5_000_000;
/** The same limit for the words of two lines. It is lower, because a diff can have a thousand such pairs. */
const MAX_COMPARED_WORDS = 20_000;
/** A word, a run of white space or of stand-ins, or any other single character. */
const WORD = /[\p{L}\p{N}\p{M}_]+|\s+|\p{Surrogate}+|[^]/gu;

/** Returns rows of {theirs, mine, same}. A missing line is null. A row {cut: n} stands for n rows that were not compared. */
export function sideBySide(theirs, mine) {
  return pairUp(theirs.split("\n"), mine.split("\n"), compareLines);
}

/** Splits two lines into the stretches that they share and those that differ. Returns a list of {theirs, mine, same}. */
export function wordByWord(theirs, mine) {
  const stretches = [];
  for (const pair of pairUp(theirs.match(WORD) ?? [], mine.match(WORD) ?? [], compareWords)) {
    if (stretches.at(-1)?.same !== pair.same) stretches.push({ theirs: "", mine: "", same: pair.same });
    stretches.at(-1).theirs += pair.theirs ?? "";
    stretches.at(-1).mine += pair.mine ?? "";
  }
  return stretches;
}

/** Pairs the equal items at the start and end of two lists, and leaves what is between to `middle`. */
function pairUp(left, right, middle) {
  const head = commonHead(left, right);
  const tail = commonHead(left.slice(head).reverse(), right.slice(head).reverse());
  const same = (line) => ({ theirs: line, mine: line, same: true });
  return left
    .slice(0, head)
    .map(same)
    .concat(middle(left.slice(head, left.length - tail), right.slice(head, right.length - tail)))
    .concat(left.slice(left.length - tail).map(same));
}

function commonHead(left, right) {
  let length = 0;
  while (length < left.length && length < right.length && left[length] === right[length]) length += 1;
  return length;
}

function compareWords(left, right) {
  if (left.length * right.length <= MAX_COMPARED_WORDS) return compared(left, right);
  return [{ theirs: left.join(""), mine: right.join(""), same: false }];
}

function compareLines(left, right) {
  const cut = Math.max(left.length, right.length) - MAX_LINES;
  const rows = compared(left.slice(0, MAX_LINES), right.slice(0, MAX_LINES));
  if (cut > 0) rows.push({ cut, same: false });
  return rows;
}

function compared(left, right) {
  const rows = [];
  if (left.length * right.length > MAX_COMPARED) return addPairs(rows, left, right);
  const common = commonLengths(left, right);
  let [i, j, gapI, gapJ] = [0, 0, 0, 0];
  while (i < left.length && j < right.length) {
    if (left[i] === right[j]) {
      addPairs(rows, left.slice(gapI, i), right.slice(gapJ, j));
      rows.push({ theirs: left[i], mine: right[j], same: true });
      [i, j] = [i + 1, j + 1];
      [gapI, gapJ] = [i, j];
    } else if (common(i + 1, j) >= common(i, j + 1)) i += 1;
    else j += 1;
  }
  return addPairs(rows, left.slice(gapI), right.slice(gapJ));
}

/** Returns a function (i, j): the length of the longest common subsequence of left.slice(i) and right.slice(j). */
function commonLengths(left, right) {
  const width = right.length + 1;
  const lengths = new Uint32Array((left.length + 1) * width);
  for (let i = left.length - 1; i >= 0; i -= 1) {
    for (let j = right.length - 1; j >= 0; j -= 1) {
      const at = i * width + j;
      lengths[at] = left[i] === right[j] ? lengths[at + width + 1] + 1 : Math.max(lengths[at + width], lengths[at + 1]);
    }
  }
  return (i, j) => lengths[i * width + j];
}

function addPairs(rows, left, right) {
  for (let row = 0; row < Math.max(left.length, right.length); row += 1) {
    rows.push({ theirs: left[row] ?? null, mine: right[row] ?? null, same: left[row] === right[row] });
  }
  return rows;
}
