// Ranks the sections of the manual for a query. Exact matches come first, and otherwise the BM25 score decides.

import { phraseOf } from "./docs-query.js";
import { stemOf, wordsOf } from "./docs-words.js";

/** @import { Query, Term } from "./docs-query.js" */

/**
 * An entry of search.json. minicloud/web/pages/search_index.py describes its fields.
 * @typedef {{url: string, page: string, heading: string, text: string, names: string[], is_reference: boolean}} Section
 */

/**
 * @typedef {object} Index
 * @property {Section[]} sections
 * @property {Map<string, string>} stems The stem of each word of the manual.
 * @property {Map<string, Map<Section, number>>} strengths For each stem, how much each section is about it.
 */

/** What a word is worth in each field of a section. */
const WEIGHTS = /** @type {const} */ ([
  ["heading", 3],
  ["page", 1.5],
  ["text", 1],
]);
/** A guide answers a question better than a reference page with the same words. */
const REFERENCE_WEIGHT = 0.5;
/** For "port", a section with "port" is better than one with "portable". An unfinished word loses nothing. */
const COMPLETION_WEIGHT = 0.5;
/** BM25's k1: the larger it is, the more the repetitions of a word add. */
const SATURATION = 1.2;
/** BM25's b: how much less a word counts in a long field, from 0 to 1. */
const LENGTH_PENALTY = 0.75;

/**
 * The ways in which a section can have the query as a whole, from the weakest to the strongest.
 * @type {((section: Section, query: Query) => boolean)[]}
 */
const EXACT_MATCHES = [
  ({ text }, { begun, isTask }) => !isTask && begun.test(text),
  ({ names }, { begun }) => names.some((name) => begun.test(name)),
  ({ text }, { whole, isTask }) => !isTask && whole.test(text),
  ({ names }, { whole }) => names.some((name) => whole.test(name)),
  ({ heading }, { begun }) => begun.test(heading),
  ({ names }, { phrase }) => names.some((name) => phraseOf(name) === phrase),
  ({ names }, { spelling }) => names.includes(spelling),
  ({ heading }, { whole }) => whole.test(heading),
  ({ heading }, { phrase }) => phraseOf(heading) === phrase,
];

/**
 * @param {Section[]} sections
 * @returns {Index}
 */
export function buildIndex(sections) {
  /** @type {Index} */
  const index = { sections, stems: new Map(), strengths: new Map() };
  for (const [field, weight] of WEIGHTS) {
    const meanLength = sections.reduce((sum, section) => sum + section[field].length, 0) / sections.length;
    for (const section of sections) {
      const lengthFactor = 1 - LENGTH_PENALTY + (LENGTH_PENALTY * section[field].length) / meanLength;
      for (const [stem, count] of countStems(section[field], index.stems)) {
        const strength = (weight * count) / (count + SATURATION * lengthFactor);
        const ofStem = index.strengths.get(stem) ?? new Map();
        ofStem.set(section, (ofStem.get(section) ?? 0) + strength);
        index.strengths.set(stem, ofStem);
      }
    }
  }
  return index;
}

/**
 * Returns how often each stem occurs in a text, and adds the text's new words to `stems`.
 * @param {string} text
 * @param {Map<string, string>} stems
 */
function countStems(text, stems) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const word of wordsOf(text)) {
    const stem = stems.get(word) ?? stemOf(word);
    stems.set(word, stem);
    counts.set(stem, (counts.get(stem) ?? 0) + 1);
  }
  return counts;
}

/**
 * Returns the sections that have any word of the query, best first. Equally good ones keep the manual's order.
 * @param {Index} index
 * @param {Query} query
 */
export function rank(index, query) {
  const byRelevance = relevantSections(index, query);
  const exact = (query.terms.length > 0 ? byRelevance : index.sections)
    .map((section) => ({
      section,
      level: EXACT_MATCHES.findLastIndex((matches) => matches(section, query)),
      // The section that explains a name repeats it, whereas a guide may only mention it in passing.
      mentions: query.isCode ? section.text.split(query.whole).length - 1 : 0,
    }))
    .filter(({ level }) => level >= 0)
    .sort((one, other) => other.level - one.level || other.mentions - one.mentions)
    .map(({ section }) => section);
  // Ordinary words may be a message, but they also stand side by side by chance. So only their best match moves up.
  const first = query.isCode ? exact : exact.slice(0, 1);
  return [...new Set([...first, ...byRelevance])];
}

/**
 * Orders the sections by the sum of their words' scores, times the number of words that they have.
 * @param {Index} index
 * @param {Query} query
 */
function relevantSections(index, { terms }) {
  const scoresOfTerms = terms.map((term) => scoresOf(index, term));
  return index.sections
    .map((section) => {
      const scores = scoresOfTerms.flatMap((ofTerm) => ofTerm.get(section) ?? []);
      const sum = scores.reduce((total, score) => total + score, 0);
      return { section, relevance: sum * scores.length * (section.is_reference ? REFERENCE_WEIGHT : 1) };
    })
    .filter(({ relevance }) => relevance > 0)
    .sort((one, other) => other.relevance - one.relevance)
    .map(({ section }) => section);
}

/**
 * Returns the score of one word in each section that has it. A rare word scores more.
 * @param {Index} index
 * @param {Term} term
 */
function scoresOf({ sections, strengths }, { stem, completions }) {
  const found = new Map(strengths.get(stem));
  const weight = found.size > 0 ? COMPLETION_WEIGHT : 1;
  for (const completion of completions) {
    for (const [section, strength] of strengths.get(completion) ?? []) {
      found.set(section, Math.max(found.get(section) ?? 0, weight * strength));
    }
  }
  const rarity = Math.log(1 + (sections.length - found.size + 0.5) / (found.size + 0.5));
  return new Map([...found].map(([section, strength]) => [section, rarity * strength]));
}
