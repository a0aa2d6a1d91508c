// Reloads the tree and the key count after changes.

import { compareKeys } from "./names.js";
import { refreshPage } from "./pages.js";
import { recountAfter } from "./search.js";
import { changeTree } from "./tree.js";

/**
 * Reloads outdated pages and the key count. Resolves when the count is up to date.
 * A change is {key, revision, isUpdate}. `isUpdate` means that an existing key was overwritten, so counts stay the same.
 */
export async function refreshAfter(changes) {
  changeTree((root) => {
    if (root.inValues) return; // Only the user repeats a search in values.
    for (const { key, revision, isUpdate } of changes) {
      for (const { page, isFolder } of pagesWith(key, root)) if (page.revision < revision && !(isFolder && isUpdate)) refreshPage(page);
    }
  });
  await recountAfter(changes);
}

/** Like `refreshAfter`, for one key that changed at an unknown revision. */
export function refreshFor(key) {
  refreshAfter([{ key, revision: Infinity }]);
}

/** Like the node's search, this makes "ß" equal to "ss", and "ς" to "σ". */
function foldCase(text) {
  return text.toLowerCase().toUpperCase();
}

/** Yields the pages on the path to `key`. For "a/b", these are the page that lists "a/" and, if "a/" is open, the one that lists "a/b". */
function* pagesWith(key, root) {
  let folder = key.startsWith(root.prefix) && foldCase(key).includes(foldCase(root.contains)) ? root : undefined;
  while (folder !== undefined) {
    const { prefix, delimiter, pages } = folder;
    const end = delimiter ? key.indexOf(delimiter, prefix.length) : -1;
    const name = end < 0 ? key : key.slice(0, end + delimiter.length);
    const page = pages.find(({ last }) => last === null || compareKeys(name, last) <= 0);
    yield { page, isFolder: end >= 0 };
    folder = end < 0 ? undefined : page.open.get(name);
  }
}
