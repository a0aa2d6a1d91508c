// The search box of the pages under /docs. It fetches the index at the first keystroke, and searches in the browser.

import { passageOf, splitAtMatches } from "./docs-matches.js";
import { parseQuery } from "./docs-query.js";
import { buildIndex, rank } from "./docs-ranking.js";
import { element, setText } from "./dom.js";

/** @import { Query } from "./docs-query.js" */
/** @import { Index, Section } from "./docs-ranking.js" */

/** Relative to this script, because a proxy may serve the node under a path. */
const INDEX_URL = new URL("../docs/search.json", import.meta.url);
/** A busy node builds the index slowly, because it serves its clients first. */
const INDEX_TIMEOUT_MS = 60_000;
const MOST_RESULTS = 20;

const box = /** @type {HTMLElement} */ (document.querySelector(".search"));
const field = /** @type {HTMLInputElement} */ (box.querySelector("input"));
const panel = /** @type {HTMLElement} */ (box.querySelector(".search-panel"));
const status = /** @type {HTMLElement} */ (box.querySelector(".search-status"));
const list = /** @type {HTMLElement} */ (box.querySelector(".search-results"));

/** @type {Index | null} */
let index = null;
let isLoading = false;

field.addEventListener("input", () => {
  open();
  search();
});
field.addEventListener("focus", open);
field.addEventListener("click", open);
box.addEventListener("keydown", onKeyInBox);
list.addEventListener("click", (event) => {
  // A link to a section of this page loads nothing, so the results would stay and cover that section.
  if (!event.ctrlKey && !event.metaKey) close();
});
for (const kind of ["focusin", "pointerdown"]) {
  document.addEventListener(kind, ({ target }) => {
    if (!box.contains(/** @type {Node} */ (target))) close();
  });
}
document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target === field || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  field.focus();
  field.select();
});

function open() {
  panel.hidden = field.value.trim() === "";
}

function close() {
  panel.hidden = true;
}

function search() {
  if (field.value.trim() === "") return show("", []);
  if (index === null) return void loadIndex();
  const query = parseQuery(field.value, index.stems);
  const found = rank(index, query);
  const results = found.slice(0, MOST_RESULTS).map((section) => resultOf(section, query));
  show(summaryOf(found.length), results);
}

async function loadIndex() {
  show("Searching…", []);
  if (isLoading) return;
  isLoading = true;
  try {
    const response = await fetch(INDEX_URL, { signal: AbortSignal.timeout(INDEX_TIMEOUT_MS) });
    if (!response.ok) throw new Error(`status ${response.status}`);
    index = buildIndex(await response.json());
  } catch {
    return show("The search index could not be loaded from the node. Press Enter to try again.", []);
  } finally {
    isLoading = false;
  }
  search();
}

/**
 * @param {string} text
 * @param {HTMLElement[]} results
 */
function show(text, results) {
  setText(status, text);
  list.replaceChildren(...results);
  panel.scrollTop = 0;
}

/** @param {number} count */
function summaryOf(count) {
  if (count === 0) return "Nothing found. Try other words.";
  if (count > MOST_RESULTS) return `The best ${MOST_RESULTS} of ${count} sections`;
  return count === 1 ? "1 section" : `${count} sections`;
}

/**
 * @param {Section} section
 * @param {Query} query
 */
function resultOf({ url, page, heading, text }, query) {
  /** @param {string} part */
  const marked = (part) => splitAtMatches(part, query).map((each, at) => (at % 2 ? element("mark", "", each) : each));
  const link = element("a", "", element("strong", "", ...marked(heading)));
  link.href = new URL(url, INDEX_URL).href;
  if (page !== heading) link.append(" ", element("span", "search-page", ...marked(page)));
  link.append(" ", element("span", "search-passage", ...marked(passageOf(text, query))));
  return element("li", "", link);
}

/** @param {KeyboardEvent} event */
function onKeyInBox(event) {
  if (event.isComposing) return;
  const links = [...list.querySelectorAll("a")];
  if (event.key === "ArrowDown" || event.key === "ArrowUp") {
    event.preventDefault();
    open();
    const stops = [field, ...links];
    const position = stops.findIndex((stop) => stop === event.target);
    stops[position + (event.key === "ArrowDown" ? 1 : -1)]?.focus();
  } else if (event.key === "Enter" && event.target === field) {
    if (links.length > 0 && !panel.hidden) return links[0].click();
    open();
    search();
  } else if (event.key === "Escape" && !panel.hidden) {
    event.preventDefault(); // Keeps the query. The browser clears it at the next Escape.
    field.focus();
    close();
  }
}
