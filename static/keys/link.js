// Links to keys and folders: "#keys/<key>" and "#keys/<folder>/".
//
// A key may have a folder's name. Its link then ends with "%2F", and the folder's with "/".

/** Returns the key in the URL's hash: "" if there is none, null if it is badly encoded, undefined outside the Keys view. */
export function linkedKey() {
  const [view, ...rest] = location.hash.slice(1).split("/");
  if (view !== "keys") return undefined;
  try {
    return decodeURIComponent(rest.join("/"));
  } catch {
    return null;
  }
}

/** Puts `key` into the URL's hash without adding a history entry. Null removes the key. */
export function linkTo(key) {
  setHash(key === null ? "#keys" : `#keys/${encodeURIComponent(key)}`);
}

/** Whether the name that `linkedKey` returns is that of a folder. */
export function linksToFolder() {
  return location.hash.endsWith("/");
}

export function folderLink(prefix) {
  return `#keys/${encodeURIComponent(prefix).replaceAll("%2F", "/")}`;
}

export function linkToFolder(prefix) {
  setHash(folderLink(prefix));
}

function setHash(hash) {
  if (!location.hash.startsWith("#keys") || location.hash === hash) return;
  history.replaceState(history.state, "", hash);
}
