// The data of the tree. A folder is a list of pages. Only pages near the visible rows keep their entries.
//
// An entry is a key or a subfolder. A page starts at the listing cursor `cursor`, and ends with the entry named `last`.
// If `last` is null, the page extends to the end of the folder. A page without its entries needs about 100 bytes.

import { compareKeys } from "./names.js";

/** Entries per page. They fill a few screens, and the node lists them in a few milliseconds. */
const PAGE_ROWS = 200;
/** Reloading a page takes at most this many requests. A page that needs more is split in two. */
const MAX_REQUESTS = 4;
/** A search ends after this many matches. */
const MAX_FOUND = 1000;
/** A search in names ends after this many requests. Each covers 10,000 keys, so a million keys take a second or two. */
const MAX_SEARCH_REQUESTS = 100;

/**
 * The keys under a prefix, grouped by a delimiter. If `contains` is set, the folder holds search results instead.
 * After a search, `searched.keys` is the number of keys scanned, and `searched.isAll` says whether the scan reached the end.
 */
export class Folder {
  constructor(prefix, delimiter, parentPage = null, contains = "", inValues = false) {
    this.contains = contains;
    this.inValues = inValues;
    this.searched = null;
    this.prefix = prefix;
    this.delimiter = delimiter;
    this.parentPage = parentPage;
    this.depth = parentPage === null ? 0 : parentPage.folder.depth + 1;
    this.pages = [newPage(this, "", null)];
    this.rows = 1; // Height in rows, including open subfolders.
    this.size = 0; // Number of known entries, excluding those in subfolders.
  }

  get complete() {
    return this.pages.at(-1).readAt !== null;
  }
}

/** Shared by all pages without an open folder, to save memory. */
const NONE_OPEN = new Map();

function newPage(folder, cursor, last) {
  return {
    folder,
    cursor,
    last,
    entries: null, // {name, isFolder, count | size, value} in the order of keys. Null if not loaded, or forgotten.
    size: 0, // Number of entries, even if they are forgotten.
    rows: 1, // Height in rows, including open folders. 1 before the page is loaded.
    open: NONE_OPEN, // Maps the names of entries to open Folders.
    refreshes: 0, // Number of calls to `refreshPage`.
    fresh: 0, // The value of `refreshes` when the last successful load began.
    failed: false, // A failed page is not loaded again until the next refresh.
    loading: false,
    readAt: null, // performance.now() at the last load, or null.
    revision: 0,
  };
}

export function openFolder(page, entry) {
  if (page.open.has(entry.name)) return;
  const folder = new Folder(entry.name, page.folder.delimiter, page);
  if (page.open === NONE_OPEN) page.open = new Map();
  page.open.set(entry.name, folder);
  resize(page, folder.rows);
}

export function closeFolder(page, entry) {
  const folder = page.open.get(entry.name);
  if (folder === undefined) return;
  detach(page, folder);
  resize(page, -folder.rows);
}

/** Unlinks a folder, so that its late responses cannot change the tree. */
function detach(page, folder) {
  page.open.delete(folder.prefix);
  folder.parentPage = null;
}

/** Forgets the entries of a page, but not its height, so that other rows do not move. */
export function forget(page) {
  page.entries = null;
}

/** Marks a page as outdated, so that it reloads when it is visible. A load that is already in flight does not clear the mark. */
export function refreshPage(page) {
  page.refreshes += 1;
  page.failed = false;
}

export function needsLoading(page) {
  return (page.entries === null || page.fresh !== page.refreshes) && !page.loading && !page.failed;
}

/**
 * Loads a page with `list(options)`, and returns the argument for `update`.
 * In the result, `cursor` starts the next page (null if none), and `revision` is the oldest among the responses.
 */
export async function load(page, list) {
  if (page.folder.contains) return search(page, list);
  const entries = [];
  const { refreshes } = page;
  let [cursor, revision] = [page.cursor, Infinity];
  for (let request = 1; ; request += 1) {
    const response = await list({ prefix: page.folder.prefix, delimiter: page.folder.delimiter, cursor, limit: PAGE_ROWS });
    const listed = entriesOf(response);
    const within = listed.filter((entry) => page.last === null || compareKeys(entry.name, page.last) <= 0);
    entries.push(...within);
    cursor = response.next_cursor;
    revision = Math.min(revision, response.revision);
    const more = cursor !== null && (page.last === null || compareKeys(listed.at(-1).name, page.last) < 0);
    if (more && page.last !== null && request < MAX_REQUESTS) continue;
    return { entries, revision, refreshes, cursor: more ? cursor : null };
  }
}

/** Loads all search results into one page. */
async function search({ folder, refreshes }, list) {
  const found = { entries: [], revision: Infinity, refreshes, cursor: null, searched: { keys: 0, isAll: false } };
  const { prefix, contains, inValues } = folder;
  // One request may cover only a few large values. Writes do not repeat such a search, so it can
  // afford to go on to the end.
  const maxRequests = inValues ? Infinity : MAX_SEARCH_REQUESTS;
  let cursor = "";
  for (let request = 0; request < maxRequests && cursor !== null && found.entries.length < MAX_FOUND; request += 1) {
    const response = await list({ prefix, contains, inValues, cursor, limit: MAX_FOUND - found.entries.length });
    found.entries.push(...entriesOf(response));
    found.revision = Math.min(found.revision, response.revision);
    found.searched.keys += response.searched;
    cursor = response.next_cursor;
  }
  found.searched.isAll = cursor === null;
  return found;
}

function entriesOf(response) {
  const tieOf = ({ lock, lease }) => (lock ? "lock" : lease ? "leased" : "");
  const items = response.items.map((item) => ({ name: item.key, isFolder: false, size: item.size_bytes, value: item.value, tie: tieOf(item) }));
  const folders = (response.prefixes ?? []).map(({ prefix, count }) => ({ name: prefix, isFolder: true, count }));
  return [...items, ...folders].sort((one, other) => compareKeys(one.name, other.name));
}

/** Updates a page with the result of `load`, and adds the next page if there is one. */
export function update(page, { entries, revision, refreshes, cursor, searched = null }) {
  page.folder.searched = searched;
  page.entries = entries;
  page.folder.size += entries.length - page.size;
  page.size = entries.length;
  page.revision = revision;
  page.readAt = performance.now();
  page.fresh = refreshes;
  const folders = new Set(entries.filter((entry) => entry.isFolder).map((entry) => entry.name));
  for (const folder of [...page.open.values()]) if (!folders.has(folder.prefix)) detach(page, folder);
  const below = [...page.open.values()].reduce((sum, folder) => sum + folder.rows, 0);
  resize(page, entries.length + below - page.rows);
  if (cursor === null) return;
  const { folder } = page;
  const next = newPage(folder, cursor, page.last);
  page.last = entries.at(-1).name;
  folder.pages.splice(folder.pages.indexOf(page) + 1, 0, next);
  grow(folder, next.rows);
}

/** Changes the height of a page, and of everything that contains it. */
function resize(page, change) {
  if (change === 0) return;
  page.rows += change;
  grow(page.folder, change);
}

function grow(folder, change) {
  folder.rows += change;
  if (folder.parentPage !== null) resize(folder.parentPage, change);
}

/** Yields each page and the index of its first row. Includes open subfolders. */
export function* everyPage(folder, start = 0) {
  let row = start;
  for (const page of folder.pages) {
    yield { page, row };
    if (page.open.size > 0) yield* everyPageBelow(page, row);
    row += page.rows;
  }
}

function* everyPageBelow(page, start) {
  if (page.entries === null) {
    for (const folder of page.open.values()) yield* everyPage(folder, start);
    return;
  }
  let row = start;
  for (const entry of page.entries) {
    row += 1;
    const folder = page.open.get(entry.name);
    if (folder !== undefined && entry.isFolder) {
      yield* everyPage(folder, row);
      row += folder.rows;
    }
  }
}

/** Returns the row at `index` as {page, entry, position}. `entry` is null if not loaded. `position` is 1 for a folder's first entry. */
export function rowAt(folder, index) {
  let before = 0;
  for (const page of folder.pages) {
    if (index < page.rows) return rowOfPage(page, index, before);
    index -= page.rows;
    before += page.size;
  }
  return null;
}

function rowOfPage(page, index, before) {
  if (page.entries === null) return { page, entry: null, position: 0 };
  if (page.open.size === 0) return { page, entry: page.entries[index], position: before + index + 1 };
  for (const [number, entry] of page.entries.entries()) {
    if (index === 0) return { page, entry, position: before + number + 1 };
    index -= 1;
    const folder = entry.isFolder ? page.open.get(entry.name) : undefined;
    if (folder !== undefined && index < folder.rows) return rowAt(folder, index);
    index -= folder?.rows ?? 0;
  }
  return null;
}

/** Yields all loaded rows, including those in open subfolders. */
export function* loadedRows(folder, start = 0) {
  let first = start;
  for (const page of folder.pages) {
    let row = first;
    for (const entry of page.entries ?? []) {
      yield { row, entry, folder };
      row += 1;
      const below = entry.isFolder ? page.open.get(entry.name) : undefined;
      if (below === undefined) continue;
      yield* loadedRows(below, row);
      row += below.rows;
    }
    first += page.rows;
  }
}

/** Returns the row of an entry, or -1 if it is not loaded. */
export function rowOf(folder, name, isFolder, start = 0) {
  let row = start;
  for (const page of folder.pages) {
    if (page.entries === null || !covers(page, name)) {
      row += page.rows;
      continue;
    }
    for (const entry of page.entries) {
      if (entry.name === name && entry.isFolder === isFolder) return row;
      row += 1;
      const below = entry.isFolder ? page.open.get(entry.name) : undefined;
      if (below === undefined) continue;
      if (name.startsWith(entry.name)) return rowOf(below, name, isFolder, row);
      row += below.rows;
    }
    return -1;
  }
  return -1;
}

/** Whether a name belongs to this page, or to a folder in it. */
function covers(page, name) {
  return page.last === null || compareKeys(name, page.last) <= 0 || (name.startsWith(page.last) && page.entries.at(-1)?.isFolder);
}
