// Links to keys: "#keys/<key>".

/** Returns the key in the URL's hash, or "" if there is none. Returns null for an invalid encoding, and undefined in another view. */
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
  const hash = key === null ? "#keys" : `#keys/${encodeURIComponent(key)}`;
  if (!location.hash.startsWith("#keys") || location.hash === hash) return; // The user has left this view, or nothing changes.
  history.replaceState(null, "", hash);
}
