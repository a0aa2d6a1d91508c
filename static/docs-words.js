// Splits English text into the words that the manual's search compares. Pure functions.

/** Letters and digits. So `max_keys` and `--dry-run` have two words each, and "node's" has a stray "s". */
export const WORD = /[\p{L}\p{N}]+/gu;

/** These words say nothing about a question's topic. The last line has the halves of contractions, such as "don't". */
const STOP_WORDS = new Set(
  `a an the this that these those all some any there
  i me my we us our you your it its they them their
  am is are was were be been being do does did has have had can could may might must shall should will would
  how what when where which who why
  about as at by for from in into of on to with
  and but if not or so than then
  aren didn doesn don isn wasn won ll re s t ve`.split(/\s+/),
);

/**
 * The rules that reduce a word to its stem, in the order in which they apply. The lookbehinds protect short words
 * and false endings, such as "ring", "status", "https" and "speed".
 * @type {[RegExp, string][]}
 */
const ENDINGS = [
  [/(?<=..)ie[sd]$/, "y"], // retries, retried
  [/(?<=[aeiouy].*)(?<=..[^su])s$/, ""], // locks
  [/(?<=[aeiouy].*)(?<=..)(ing|(?<!e)ed)$/, ""], // locking, locked
  [/(?<=...t)ion$/, ""], // election
  [/(?<=..)e$/, ""], // "expire" gets the stem of "expired"
  [/(?<=..)([bdglmnprt])\1$/, "$1"], // "stopped" gets the stem of "stop"
];

/**
 * Returns the words of a text, in lower case.
 * @param {string} text
 * @returns {string[]}
 */
export function wordsOf(text) {
  return text.toLowerCase().match(WORD) ?? [];
}

/** @param {string} word in lower case */
export function isStopWord(word) {
  return STOP_WORDS.has(word);
}

/**
 * Returns what the forms of a word have in common: "expire", "expires" and "expiring" all give "expir".
 * @param {string} word in lower case
 */
export function stemOf(word) {
  return ENDINGS.reduce((stem, [ending, replacement]) => stem.replace(ending, replacement), word);
}
