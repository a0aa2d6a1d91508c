// The prefix that the Keys view shows if the token does not reach all keys. The node names the token's prefixes in its 403.

import { ErrorResponse, token } from "../api.js";
import { $, element, setText } from "../dom.js";
import { currentRights, isTokenRejected, mayRead, onRights, ownPrefixes } from "../rights.js";
import { linkedKey } from "./link.js";
import { spelledOut } from "./names.js";

/** The prefixes that the token may read; empty if it reaches all keys, or until the node has refused a request. */
let prefixes = [];
/** The token's rights: from the body of that refusal, or from a later read. */
let rights = null;
let current = "";
let onChange = null;

/** Calls `callback()` whenever `scope()` has changed. */
export function startScope(callback) {
  onChange = callback;
  $("keys-prefix").addEventListener("change", () => choose(prefixes[$("keys-prefix").selectedIndex]));
  // Another token may reach more.
  token.onSet(() => prefixes.length > 0 && use([], ""));
  onRights(followRights);
}

function followRights() {
  if (prefixes.length > 0 && currentRights().role === "application") {
    rights = { ...currentRights(), token_name: currentRights().name };
    const named = mayRead("") ? [] : ownPrefixes();
    if (JSON.stringify(named) === JSON.stringify(prefixes)) showRights();
    else use(named, named.includes(current) ? current : (named[0] ?? ""));
  }
  $("keys-scope").hidden = prefixes.length === 0 || isTokenRejected();
}

/** Returns the prefix of all keys that the view lists and watches. */
export function scope() {
  return current;
}

/** Returns the prefix with which to list a folder. It is longer if the token reaches only some of the folder's keys. */
export function listedPrefix(folder) {
  return current.startsWith(folder) && !prefixes.some((prefix) => folder.startsWith(prefix)) ? current : folder;
}

/** Narrows the view if the error names other prefixes than those in use. Returns whether it did. */
export function narrowAfter(error) {
  if (!(error instanceof ErrorResponse) || error.code !== "forbidden") return false;
  const named = [...(error.document.prefixes ?? []), ...(error.document.read_prefixes ?? [])];
  if (named.length === 0 || JSON.stringify(named) === JSON.stringify(prefixes)) return false;
  rights = error.document;
  use(named, named.find((prefix) => linkedKey()?.startsWith(prefix)) ?? named[0]);
  return true;
}

/** Switches to the prefix of the token with which `text` begins, if that is another. */
export function moveScopeTo(text) {
  const prefix = text.startsWith(current) ? undefined : prefixes.find((each) => text.startsWith(each));
  if (prefix !== undefined) choose(prefix);
}

function use(named, prefix) {
  prefixes = named;
  $("keys-prefix").replaceChildren(...prefixes.map((each) => element("option", "", spelledOut(each))));
  $("keys-scope").hidden = prefixes.length === 0;
  choose(prefix);
}

function choose(prefix) {
  current = prefix;
  $("keys-prefix").selectedIndex = prefixes.indexOf(prefix);
  showRights();
  onChange();
}

function showRights() {
  if (current !== "") setText("keys-scope-text", `The token “${rights.token_name}” may ${rightTo(current)} keys that begin with`);
  $("new-key").hidden = current !== "" && !rights.prefixes.some((each) => each.startsWith(current));
}

function rightTo(prefix) {
  if (!rights.read_prefixes?.length) return rights.read_only ? "read only" : "read and write only";
  return rights.prefixes.includes(prefix) ? "read and write" : "read";
}
