// Links to the changes under a prefix, perhaps only those after a revision:
// "#recent/prefix=shop%2F&since=12".

const START = "#recent/";

/**
 * @param {string} prefix
 * @param {number} [since]
 */
export function changesLink(prefix, since) {
  return START + new URLSearchParams(since === undefined ? { prefix } : { prefix, since: String(since) });
}

/** Returns the prefix and the revision in the URL's hash, or null if it has no such link. */
export function linkedChanges() {
  if (!location.hash.startsWith(START)) return null;
  const query = new URLSearchParams(location.hash.slice(START.length));
  const since = query.get("since") ?? undefined;
  const isValid = since === undefined ? query.has("prefix") : /^\d+$/.test(since);
  return isValid ? { prefix: query.get("prefix") ?? "", since } : null;
}
