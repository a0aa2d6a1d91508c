// All requests go to the node that serves this page. Paths are relative, because a proxy may add a prefix.

import { keyPath } from "./text.js";

/** Exceeds the node's own timeout (10 s), so that we still receive its error response. */
const READ_TIMEOUT_MS = 12_000;
/** Exceeds the 12 s that a follower waits for the leader. */
const WRITE_TIMEOUT_MS = 15_000;
const TOKEN_ITEM = "minicloud.token";
/** A listing includes the values up to this size, for the rows of the tree. */
const SHORT_VALUE_BYTES = 128;

/** The node rejected the request. `code` and `document` come from its problem document (RFC 9457). */
export class ErrorResponse extends Error {
  constructor(status, document, sentToken) {
    super(document.detail || document.title || `A proxy responded with status ${status}.`);
    this.sentToken = sentToken;
    this.status = status;
    this.code = document.code || "";
    this.document = document;
  }
}

/** No complete response arrived. The node may have received the request. */
export class NoResponse extends Error {}

/** Whether the error is a failed request. Any other error is a bug in this page. */
export function isRequestError(error) {
  return error instanceof ErrorResponse || error instanceof NoResponse;
}

/**
 * Whether a change may have taken effect although it failed with this error.
 *
 * A status below 500, a full store or a retryable error means that the change had no effect.
 * An error without a code comes from a proxy, which cannot know the outcome.
 */
export function isOutcomeUnknown(error) {
  if (!(error instanceof ErrorResponse)) return true;
  if (error.code === "store_full") return false;
  const isRetryable = !["", "outcome_unknown"].includes(error.code) && error.document.retryable === true;
  return error.status >= 500 && !isRetryable;
}

/** Returns the message for a failed change. `advice`: what to do if its outcome is unknown. */
export function changeFailure(error, advice) {
  return isOutcomeUnknown(error) ? `${error.message} The change may have taken effect. ${advice}` : error.message;
}

export const token = {
  get: () => sessionStorage.getItem(TOKEN_ITEM) ?? "",
  set: (text) => sessionStorage.setItem(TOKEN_ITEM, text),
  forget: () => sessionStorage.removeItem(TOKEN_ITEM),
};

/** Whether to send stale reads, which work without a leader. */
let readsStale = false;

export function setStaleReads(isStale) {
  readsStale = isStale;
}

/**
 * The first `countKeys` request. Its response has the revision at which the watch starts.
 * All other reads wait for that response. An earlier read could miss a change that the watch does not report either.
 */
let firstCount = null;

/** Makes the next `countKeys` the first again, for a new watch. */
export function forgetFirstCount() {
  firstCount = null;
}

/** Returns a page of a listing: `items` without values, `prefixes` (if there is a `delimiter`), `revision` and `next_cursor`. */
export async function listKeys({ prefix, delimiter, contains, cursor, limit }, signal) {
  const query = new URLSearchParams({ prefix, limit, keys_only: "true", values_up_to: SHORT_VALUE_BYTES });
  if (contains) query.set("contains", contains);
  if (delimiter) query.set("delimiter", delimiter);
  if (cursor) query.set("cursor", cursor);
  return read("kv", query, signal);
}

/** Returns {count, revision}: how many keys begin with a prefix. */
export async function countKeys(prefix, signal) {
  const response = read("kv", new URLSearchParams({ prefix, count: "true" }), signal);
  const own = response.catch(() => firstCount === own && forgetFirstCount());
  firstCount ??= own;
  return response;
}

/**
 * Returns a key with its bytes and revisions. `expiresAt` is null for a permanent key.
 * The expiry uses Date.now(), because performance.now() may stop while the machine sleeps.
 */
export async function readKey(key) {
  const item = await read(keyPath(key), new URLSearchParams({ format: "json" }));
  const bytes = item.value_base64 === undefined ? new TextEncoder().encode(item.value) : fromBase64(item.value_base64);
  const expiresAt = item.expires_in ? Date.now() + parseFloat(item.expires_in) * 1000 : null;
  return { key, bytes, revision: item.revision, created: item.create_revision, version: item.version, expiresAt };
}

async function read(path, query, signal) {
  await firstCount;
  if (readsStale) query.set("stale", "true");
  const timeout = AbortSignal.timeout(READ_TIMEOUT_MS);
  return getJson(`${path}?${query}`, signal ? AbortSignal.any([signal, timeout]) : timeout);
}

/** Stores bytes if the key is still at `revision`. If `revision` is null, the key must not exist. `ttlMs` is null for a permanent key. */
export async function putKey(key, bytes, revision, ttlMs) {
  const condition = revision === null ? { "If-None-Match": "*" } : ifMatch(revision);
  const ttl = ttlMs === null ? "" : `&ttl=${(ttlMs / 1000).toFixed(3)}s`;
  return write("PUT", key, { ...condition, "Content-Type": "application/octet-stream" }, bytes, ttl);
}

export async function deleteKey(key, revision) {
  return write("DELETE", key, ifMatch(revision), undefined);
}

/** Builds the ETag from the revision. A proxy may weaken the node's ETag, and `If-Match` needs a strong one. */
function ifMatch(revision) {
  return { "If-Match": `"${revision}"` };
}

async function write(method, key, headers, body, ttl = "") {
  // Asks the node to forward the write. We could not follow a redirect: the leader is another origin.
  const options = { method, headers, body, signal: AbortSignal.timeout(WRITE_TIMEOUT_MS) };
  return jsonOf(await request(`${keyPath(key)}?forward${ttl}`, options));
}

function fromBase64(text) {
  return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
}

export async function getJson(path, signal) {
  return jsonOf(await request(path, { signal }));
}

export async function postJson(path, body) {
  const headers = { "Content-Type": "application/json" };
  await request(path, { method: "POST", headers, body: JSON.stringify(body), signal: AbortSignal.timeout(WRITE_TIMEOUT_MS) });
}

/** Throws ErrorResponse, NoResponse, or an AbortError if the page aborted the request. */
export async function request(path, options) {
  const headers = { ...options.headers };
  const sentToken = token.get();
  if (sentToken) headers.Authorization = `Bearer ${sentToken}`;
  let response;
  try {
    response = await fetch(path, { ...options, headers, cache: "no-store", redirect: "error", credentials: "omit" });
  } catch (error) {
    throw noResponse(error, "The node did not respond.");
  }
  if (!response.ok) throw new ErrorResponse(response.status, await problemOf(response), sentToken);
  return response;
}

async function jsonOf(response) {
  try {
    return await response.json();
  } catch (error) {
    throw noResponse(error, "The node's response was incomplete.");
  }
}

function noResponse(error, message) {
  if (error.name === "AbortError") return error;
  return new NoResponse(error.name === "TimeoutError" ? "The node did not respond in time." : message);
}

async function problemOf(response) {
  try {
    const document = await response.json();
    return document && typeof document === "object" ? document : {};
  } catch {
    return {};
  }
}
