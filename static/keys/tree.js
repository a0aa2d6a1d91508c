// The tree of keys. Draws the visible rows and loads their pages.

import { listKeys } from "../api.js";
import { $ } from "../dom.js";
import { rowLabel } from "./names.js";
import { closeFolder, everyPage, Folder, load, loadedRows, needsLoading, openFolder, refreshPage, rowAt, rowOf, update } from "./pages.js";
import { openPath } from "./reveal.js";
import { makeRow, rowId, showRow } from "./rows.js";
import { forgetDistantPages, keepPosition, oldestVisiblePage, ROW_PX, setHeight, showRowAt, viewport } from "./scroll.js";
import { onKeyDown } from "./tree-keyboard.js";

/** Rows that are drawn above and below the visible ones, so that quick scrolling shows no gap. */
const MARGIN_ROWS = 12;
/** Limit on concurrent page loads. Browsers allow only six connections per host. */
const MAX_LOADS = 2;
/** Keyboard navigation, such as pressing End, loads at most this many pages to reach its target row. */
const MAX_FOLLOWED = 10;

let root = new Folder("", "/");
/** The last focused row: {name, isFolder}, or null. */
let active = null;
/** The key or folder in the panel: {name, isFolder}, or null. */
let selected = null;
/**
 * A row to focus once it is loaded: {row, from, followed}, or null.
 * The row is focused only if the element `from` still has the focus. `followed` counts the pages loaded so far.
 */
let pendingFocus = null;
/** The key or folder from the URL, until the tree has scrolled to it: {name, isFolder}, or null. */
let pendingKey = null;
let frame = 0;
/** The page requests in flight. */
let requests = { count: 0, controller: new AbortController() };
let handlers = null;
/** Maps row ids to the elements in the document. */
const shown = new Map();

/**
 * Calls `onKey(key)` or `onFolder(prefix)` when the user selects a row, `onChange()` after drawing,
 * and `onError(error)` if a page could not be loaded.
 */
export function startTree(callbacks) {
  handlers = callbacks;
  const tree = $("tree");
  tree.style.setProperty("--row", `${ROW_PX}px`);
  tree.addEventListener("scroll", draw, { passive: true });
  tree.addEventListener("click", (event) => {
    const row = event.target.closest(".tree-row");
    if (row !== null) act(Number(row.dataset.row));
  });
  tree.addEventListener("keydown", (event) => onKeyDown(event, controls));
  // Makes a row `active` when Tab focuses it. Otherwise, scrolling away would remove the row and lose the focus.
  tree.addEventListener("focusin", ({ target }) => {
    const entry = rowAt(root, Number(target.dataset.row))?.entry;
    if (entry) active = { name: entry.name, isFolder: entry.isFolder };
    handlers.onChange();
  });
  tree.addEventListener("focusout", (event) => {
    if (!tree.contains(event.relatedTarget)) pendingFocus = null;
  });
  for (const type of ["wheel", "pointerdown"]) tree.addEventListener(type, () => (pendingFocus = null), { passive: true });
  new ResizeObserver(draw).observe(tree);
}

/** Shows the keys under `prefix`, in folders if `delimiter` is set. With `contains`, shows search results instead. */
export function browse(prefix, delimiter, contains = "", inValues = false) {
  requests.controller.abort();
  requests = { count: 0, controller: new AbortController() };
  root = new Folder(prefix, delimiter, null, contains, inValues);
  [active, pendingFocus] = [null, null];
  $("tree").scrollTop = 0;
  draw();
}

/** `oldest` is the visible page that was loaded longest ago, or null. */
export function treeState() {
  return { root, oldest: oldestVisiblePage(root) };
}

/** Loads every page again as soon as it is visible. Folders stay open. */
export function refresh() {
  for (const { page } of everyPage(root)) refreshPage(page);
  draw();
}

export function changeTree(change) {
  keepPosition(root, () => change(root));
  draw();
}

export function markSelected(name, isFolder = false) {
  selected = name === null ? null : { name, isFolder };
  if (rowOfEntry(selected) >= 0) active = selected;
  draw();
}

export function isInTree(key) {
  return rowOf(root, key, false) >= 0;
}

export function reveal(name, isFolder) {
  pendingKey = { name, isFolder };
  if (requests.count === 0 && root.pages[0].readAt !== null) revealNext();
}

function revealNext() {
  if (pendingKey === null) return;
  const found = openPath(root, pendingKey.name, pendingKey.isFolder);
  if (found !== null) showRowAt(found.row, root.rows);
  if (found?.isFound) active = pendingKey;
  if (found === null || found.isFound) pendingKey = null;
  draw();
}

/**
 * Returns the folder in which a new key starts: the innermost open folder that holds the last focused row, or is that row.
 * The row itself may be deleted or no longer loaded. Search results have no folders, so there the row's name decides.
 */
export function activePrefix() {
  const name = active?.name ?? selected?.name ?? "";
  if (root.delimiter === "") return root.prefix || name.slice(0, name.lastIndexOf("/") + 1);
  let prefix = root.prefix;
  for (const { page } of everyPage(root)) {
    if (name.startsWith(page.folder.prefix) && page.folder.prefix.length > prefix.length) prefix = page.folder.prefix;
  }
  return prefix;
}

/** Returns the prefix of the last focused row if that is a folder and still exists. Otherwise, returns null. */
export function activeFolder() {
  return active?.isFolder && rowOfEntry(active) >= 0 ? active.name : null;
}

export function focusTree() {
  if (root.rows > 0) moveTo(Math.max(0, activeRow()));
}

// Drawing

function draw() {
  if (frame === 0) frame = requestAnimationFrame(drawNow);
}

function drawNow() {
  frame = 0;
  if ($("tree").clientHeight > 0) drawRows(); // The height is 0 while the tree is hidden.
  $("tree").setAttribute("aria-busy", String(requests.count > 0));
}

function drawRows() {
  setHeight(root.rows);
  const view = viewport(root.rows);
  const rows = rowsToShow(view);
  const kept = new Set(rows.map((row) => row.id));
  for (const [id, node] of shown) {
    if (kept.has(id)) continue;
    node.remove();
    shown.delete(id);
  }
  updateRows(rows, view);
  loadVisible(rows);
  handlers.onChange();
}

function rowsToShow({ first, count }) {
  const from = Math.max(0, first - MARGIN_ROWS);
  const upTo = Math.min(root.rows, first + count + MARGIN_ROWS);
  const rows = [];
  for (let index = from; index < upTo; index += 1) rows.push(describe(index, index >= first && index < first + count));
  addActive(rows, from, upTo);
  return rows;
}

function describe(index, visible) {
  const found = rowAt(root, index);
  return { index, visible, ...found, id: found.entry === null ? `row ${index}` : rowId(found.entry) };
}

/** Adds the active row even if it is out of view, so that it keeps the focus. */
function addActive(rows, from, upTo) {
  const index = activeRow();
  if (index < 0 || (index >= from && index < upTo)) return;
  if (index < from) rows.unshift(describe(index, false));
  else rows.push(describe(index, false));
}

/** Returns the row that Tab focuses, or -1. Prefers the last focused row, then the selected key, then the first visible row. */
function activeRow() {
  const focused = rowOfEntry(active);
  if (focused >= 0) return focused;
  const selectedRow = rowOfEntry(selected);
  return selectedRow >= 0 ? selectedRow : firstVisible();
}

function rowOfEntry(entry) {
  return entry === null ? -1 : rowOf(root, entry.name, entry.isFolder);
}

function firstVisible() {
  const { first, count } = viewport(root.rows);
  for (let row = first; row < Math.min(root.rows, first + count); row += 1) if (rowAt(root, row).entry !== null) return row;
  return -1;
}

function updateRows(rows, view) {
  const activeIndex = activeRow();
  let next = $("tree-sizer").firstElementChild;
  for (const row of rows) {
    const node = shown.get(row.id) ?? makeRow(row.entry);
    shown.set(row.id, node);
    if (node === next) next = next.nextElementSibling;
    else $("tree-sizer").insertBefore(node, next);
    node.style.top = `${row.index * ROW_PX - view.top * view.stretch + view.top}px`;
    showRow(node, row, {
      row: row.index,
      open: row.entry !== null && row.page.open.has(row.entry.name),
      active: row.index === activeIndex,
      selected: row.entry !== null && row.entry.name === selected?.name && row.entry.isFolder === selected.isFolder,
      waitingText: row.page.failed ? "Not loaded" : "Loading…",
    });
  }
}

// Loading

function loadVisible(rows) {
  const pages = new Set([...rows.filter((row) => row.visible), ...rows].map((row) => row.page));
  // An empty tree has no visible rows, but must still reload to find new keys.
  if (root.rows === 0) root.pages.forEach((page) => pages.add(page));
  for (const page of pages) if (needsLoading(page) && requests.count < MAX_LOADS) loadPage(page);
}

async function loadPage(page) {
  const started = requests; // A new search may replace `requests` while we wait.
  const { refreshes } = page;
  countRequest(started, page, 1);
  try {
    const result = await load(page, (options) => listKeys(options, started.controller.signal));
    if (started === requests) keepPosition(root, () => update(page, result));
  } catch (error) {
    page.failed = page.refreshes === refreshes; // If a refresh was requested meanwhile, retry.
    if (started === requests && page.failed) onFailure(error);
  }
  countRequest(started, page, -1);
  if (started === requests) onLoaded();
}

function countRequest(started, page, change) {
  started.count += change;
  page.loading = change > 0;
}

function onFailure(error) {
  // Gives up scrolling to the key from the URL, because the failed page may be on the path to it.
  if (root.pages[0].readAt !== null) pendingKey = null;
  handlers.onError(error);
}

function onLoaded() {
  forgetDistantPages(root, activeRow());
  revealNext();
  if (pendingFocus?.from === document.activeElement) moveTo(pendingFocus.row, pendingFocus.followed + 1);
  draw();
}

// User actions

/** Scrolls to row `index`, and focuses it once it is loaded. Infinity means the last row. */
function moveTo(index, followed = 0) {
  let row = Math.max(0, Math.min(index, root.rows - 1));
  if (followed >= MAX_FOLLOWED) row = lastLoaded(row);
  showRowAt(row, root.rows);
  const found = rowAt(root, row);
  pendingFocus = found?.entry === null ? { row: index, from: document.activeElement, followed } : null;
  if (!found?.entry) return draw();
  active = { name: found.entry.name, isFolder: found.entry.isFolder };
  drawNow();
  shown.get(rowId(found.entry))?.focus({ preventScroll: true }); // There is no element while the view is hidden.
}

/** Returns the last loaded row at or before `row`. Falls back to `row`. */
function lastLoaded(row) {
  let last = row;
  for (const loaded of loadedRows(root)) if (loaded.row <= row) last = loaded.row;
  return last;
}

function act(index) {
  const entry = toggleAt(index);
  if (entry === null) return;
  if (entry.isFolder) handlers.onFolder(entry.name);
  else handlers.onKey(entry.name);
}

/** Makes a row the active one, and opens or closes it if it is a folder. Returns its entry, or null if it is not loaded. */
function toggleAt(index) {
  [pendingKey, pendingFocus] = [null, null];
  const { page, entry } = rowAt(root, index);
  if (entry === null) return null;
  active = { name: entry.name, isFolder: entry.isFolder };
  if (entry.isFolder) toggle(page, entry);
  draw();
  return entry;
}

function toggle(page, entry) {
  changeTree(() => (page.open.has(entry.name) ? closeFolder(page, entry) : openFolder(page, entry)));
}

/** The functions for tree-keyboard.js. */
const controls = {
  activeRow,
  moveTo,
  act,
  toggleAt,
  visibleRows: () => Math.max(1, viewport(root.rows).count - 2),
  /** Yields {row, name} for each loaded row. */
  *names() {
    for (const { row, entry, folder } of loadedRows(root)) yield { row, name: rowLabel(entry, folder).text };
  },
  look(index) {
    const { page, entry } = rowAt(root, index);
    return { entry, isOpen: entry !== null && page.open.has(entry.name), folder: page.folder };
  },
  /** Returns the row of a folder, or -1 for the root. */
  rowOfFolder: (folder) => (folder.parentPage === null ? -1 : rowOf(root, folder.prefix, true)),
};
