// The scroll position of the tree, in rows and pixels.
//
// A position is a distance in pixels from the top of the whole tree. Browsers limit an element's height.
// If the tree exceeds that limit, each scrolled pixel moves the rows by more than one pixel.

import { $ } from "../dom.js";
import { everyPage, forget, rowAt, rowOf } from "./pages.js";

/** Height of a row. It must be large enough for a fingertip. */
export const ROW_PX = 30;
/** Height limit of the tree's element. Firefox allows 17.9 million pixels, other browsers 33.5 million. */
const MAX_HEIGHT_PX = 15_000_000;
/** A page drops its entries once it is this many rows out of view. */
const FORGET_ROWS = 2000;

/**
 * Returns the range of visible rows as `first` and `count`. `rows` is the total number of rows. `top` is the element's scrollTop.
 * `stretch` is how many pixels the rows move per scrolled pixel.
 */
export function viewport(rows) {
  const { clientHeight, scrollTop } = $("tree");
  const full = rows * ROW_PX;
  const height = Math.min(full, MAX_HEIGHT_PX);
  const stretch = height > clientHeight ? (full - clientHeight) / (height - clientHeight) : 1;
  const top = Math.min(scrollTop, Math.max(0, height - clientHeight));
  return { stretch, top, first: Math.floor((top * stretch) / ROW_PX), count: Math.ceil(clientHeight / ROW_PX) + 1 };
}

export function setHeight(rows) {
  $("tree-sizer").style.height = `${Math.min(rows * ROW_PX, MAX_HEIGHT_PX)}px`;
}

function scrollTo(position, rows) {
  setHeight(rows);
  const top = position / viewport(rows).stretch;
  if (Math.abs(top - $("tree").scrollTop) >= 1) $("tree").scrollTop = top;
}

export function showRowAt(row, rows) {
  const { top, stretch } = viewport(rows);
  const height = Math.floor($("tree").getBoundingClientRect().height); // `clientHeight` may round up.
  const [upper, lower] = [row * ROW_PX, (row + 1) * ROW_PX - height];
  if (upper < top * stretch) scrollTo(upper, rows);
  else if (lower > top * stretch) scrollTo(lower, rows);
}

/** Calls `change`, then scrolls so that the visible rows stay in place. A tree scrolled to the top stays there. */
export function keepPosition(root, change) {
  const { first, count, top, stretch } = viewport(root.rows);
  const anchors = [];
  for (let index = first; top > 0 && index < Math.min(root.rows, first + count); index += 1) {
    const { entry } = rowAt(root, index);
    if (entry !== null) anchors.push({ entry, offset: index * ROW_PX - top * stretch });
  }
  change();
  for (const { entry, offset } of anchors) {
    const index = rowOf(root, entry.name, entry.isFolder);
    if (index >= 0) return scrollTo(index * ROW_PX - offset, root.rows);
  }
}

export function forgetDistantPages(root, keptRow) {
  const { first, count } = viewport(root.rows);
  for (const { page, row } of everyPage(root)) {
    const isNear = row + page.rows > first - FORGET_ROWS && row < first + count + FORGET_ROWS;
    const isKept = keptRow >= row && keptRow < row + page.rows;
    if (!isNear && !isKept && !page.loading) forget(page);
  }
}

export function oldestVisiblePage(root) {
  const { first, count } = viewport(root.rows);
  const pages = new Set(root.rows === 0 ? root.pages : []);
  for (let index = first; index < Math.min(root.rows, first + count); index += 1) pages.add(rowAt(root, index).page);
  const read = [...pages].filter((page) => page.readAt !== null);
  return read.reduce((oldest, page) => (oldest === null || page.readAt < oldest.readAt ? page : oldest), null);
}
