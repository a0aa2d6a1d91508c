// Links to keys: "#keys/<key>".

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
  const hash = key === null ? "#keys" : `#keys/${encodeURIComponent(key)}`;
  if (!location.hash.startsWith("#keys") || location.hash === hash) return;
  history.replaceState(history.state, "", hash);
}
