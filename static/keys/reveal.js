// Finds the row of the key or folder in the URL.

import { openFolder, rowAt, rowOf } from "./pages.js";

/**
 * Opens the loaded folders on the path to `key`. Returns {row, isFound}, or null if `key` is not in a loaded page.
 * If `isFound` is false, `row` is in a folder that has not loaded yet. Call again when it has.
 */
export function openPath(root, key, isFolder) {
  const row = rowOf(root, key, false);
  if (row >= 0 && !isFolder) return { row, isFound: true };
  let [folder, first] = [root, 0];
  for (const prefix of foldersOf(key, root)) {
    const at = rowOf(root, prefix, true);
    if (at < 0) break;
    const { page, entry } = rowAt(root, at);
    openFolder(page, entry);
    if (isFolder && prefix === key) return { row: at, isFound: true };
    [folder, first] = [page.open.get(prefix), at + 1];
    if (folder.pages[0].readAt === null) break;
  }
  return folder.pages[0].readAt === null ? { row: first, isFound: false } : null;
}

function foldersOf(key, { prefix, delimiter }) {
  const folders = [];
  if (!delimiter || !key.startsWith(prefix)) return folders;
  for (let at = key.indexOf(delimiter, prefix.length); at >= 0; at = key.indexOf(delimiter, at + delimiter.length)) {
    folders.push(key.slice(0, at + delimiter.length));
  }
  return folders;
}
