// Turns what the reader has typed into the things that the manual's search looks for. Pure functions.

import { isStopWord, stemOf, wordsOf } from "./docs-words.js";

/**
 * @typedef {object} Term One word of a query.
 * @property {string} stem
 * @property {Set<string>} completions The stems of the manual's longer words that begin with this word.
 */

/**
 * @typedef {object} Query
 * @property {Term[]} terms
 * @property {string} spelling The query in its own case, which tells `auth_token` from `AUTH_TOKEN`.
 * @property {string} phrase The whole query, as `phraseOf` returns it.
 * @property {RegExp} whole Finds the phrase, but not within a longer word or name.
 * @property {RegExp} begun Also finds the phrase if its last word is unfinished.
 * @property {boolean} isCode Whether the query looks like `--dry-run`, `data_dir`, `Client.put` or `LockLost`.
 * @property {boolean} isTask Whether the query looks like "delete a key", which any text may say in passing.
 */

/** "cert" also finds "certificate". A shorter word is completed only while it is being typed. */
const SHORTEST_COMPLETED = 4;

/**
 * @param {string} typed
 * @param {Map<string, string>} stems The stem of each word of the manual.
 * @returns {Query}
 */
export function parseQuery(typed, stems) {
  const phrase = phraseOf(typed);
  const words = wordsOf(typed);
  const topical = words.filter((word) => !isStopWord(word));
  const terms = [...new Set(topical.length > 0 ? topical : words)].map((word) => {
    const isCompleted = word.length >= SHORTEST_COMPLETED || word === words.at(-1);
    return { stem: stemOf(word), completions: new Set(isCompleted ? completionsOf(word, stems) : []) };
  });
  // An exact match must not be a part of a longer name: `--ttl` is not in `--ttl-ms`, nor `Item` in `Item.text`.
  const literal = phrase.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  const start = /^[\w-]/.test(phrase) ? "(?<![\\w-])" : "";
  const end = /\w$/.test(phrase) ? "(?![\\w-]|\\.\\w)" : "";
  return {
    terms,
    spelling: typed.trim(),
    phrase,
    whole: new RegExp(start + literal + end, "i"),
    begun: new RegExp(start + literal, "i"),
    isCode: /[^\p{L}\p{N} ,'-]|(^| )-/u.test(phrase) || /[a-z][A-Z]/.test(typed),
    isTask: /^[a-z]+ an? [a-z]+$/.test(phrase),
  };
}

/**
 * Returns a text in lower case, without the quotes around it, or a final "?", "." or "()".
 * @param {string} typed
 */
export function phraseOf(typed) {
  const text = typed.trim().replace(/\s+/g, " ").toLowerCase();
  const bare = text.replace(/^["'`]+|(\(\))?["'`?.]*$/g, "");
  return wordsOf(bare).length > 0 ? bare : text;
}

/**
 * @param {string} start
 * @param {Map<string, string>} stems
 */
function completionsOf(start, stems) {
  return [...stems].filter(([word]) => word.startsWith(start)).map(([, stem]) => stem);
}
