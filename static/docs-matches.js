// Finds a query in the text of a search result, to choose the passage to show and the words to mark. Pure functions.

import { stemOf, WORD } from "./docs-words.js";

/** @import { Query } from "./docs-query.js" */

/**
 * @typedef {object} Match
 * @property {number} start
 * @property {number} end
 * @property {string} stem The stem of the query's word, or else the whole phrase.
 */

/** The passage fills about two lines, and begins a few words before the match. */
const PASSAGE_LENGTH = 150;
const LEAD_IN_LENGTH = 40;

/**
 * Returns the first part of a text that has the most different words of the query.
 * @param {string} text
 * @param {Query} query
 */
export function passageOf(text, query) {
  const matches = matchesIn(text, query);
  const varieties = matches.map((first) => {
    const limit = first.start + PASSAGE_LENGTH - LEAD_IN_LENGTH;
    const shown = matches.filter(({ start }) => start >= first.start && start < limit);
    return new Set(shown.map(({ stem }) => stem)).size;
  });
  const found = matches[varieties.indexOf(Math.max(...varieties))]?.start ?? 0;
  const start = found > LEAD_IN_LENGTH ? text.lastIndexOf(" ", found - LEAD_IN_LENGTH) + 1 : 0;
  const end = text.indexOf(" ", start + PASSAGE_LENGTH);
  const passage = end < 0 ? text.slice(start) : `${text.slice(start, end)} …`;
  return start === 0 ? passage : `… ${passage}`;
}

/**
 * Cuts a text into parts. Every second part is a match.
 * @param {string} text
 * @param {Query} query
 */
export function splitAtMatches(text, query) {
  const cuts = [0, ...matchesIn(text, query).flatMap(({ start, end }) => [start, end])];
  return cuts.map((cut, index) => text.slice(cut, cuts[index + 1]));
}

/**
 * Returns where a text has the whole query. If it has it nowhere, returns where it has the query's words.
 * @param {string} text
 * @param {Query} query
 * @returns {Match[]}
 */
function matchesIn(text, { terms, phrase, whole, begun, isCode }) {
  for (const pattern of isCode ? [whole, begun] : [whole]) {
    const found = [...text.matchAll(new RegExp(pattern, "gi"))];
    if (found.length === 0) continue;
    return found.map(({ 0: part, index }) => ({ start: index, end: index + part.length, stem: phrase }));
  }
  return [...text.matchAll(WORD)].flatMap(({ 0: word, index }) => {
    const stem = stemOf(word.toLowerCase());
    const term = terms.find((each) => each.stem === stem || each.completions.has(stem));
    return term ? { start: index, end: index + word.length, stem: term.stem } : [];
  });
}
