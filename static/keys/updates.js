// Loads the tree and the number of keys again after keys have changed.

import { compareKeys } from "./names.js";
import { refreshPage } from "./pages.js";
import { recountAfter } from "./search.js";
import { changeTree } from "./tree.js";

/**
 * Loads the pages and the number of keys again if they are older than these changes. A change is {key, revision, isUpdate}. `isUpdate`:
 * the key existed before, and still does, so all counts stay the same. Resolves when the number of keys is up to date.
 */
export async function refreshAfter(changes) {
  changeTree((root) => {
    for (const { key, revision, isUpdate } of changes) {
      for (const { page, isFolder } of pagesWith(key, root)) if (page.revision < revision && !(isFolder && isUpdate)) refreshPage(page);
    }
  });
  await recountAfter(changes);
}

/** The same for one key that has changed at an unknown revision. */
export function refreshFor(key) {
  refreshAfter([{ key, revision: Infinity }]);
}

/** Yields the page that lists a key, if its folder is open, and the pages of the folders above it. */
function* pagesWith(key, root) {
  let folder = key.startsWith(root.prefix) && key.includes(root.contains) ? root : undefined;
  while (folder !== undefined) {
    const { prefix, delimiter, pages } = folder;
    const end = delimiter ? key.indexOf(delimiter, prefix.length) : -1;
    const name = end < 0 ? key : key.slice(0, end + delimiter.length);
    const page = pages.find(({ last }) => last === null || compareKeys(name, last) <= 0);
    yield { page, isFolder: end >= 0 };
    folder = end < 0 ? undefined : page.open.get(name);
  }
}
