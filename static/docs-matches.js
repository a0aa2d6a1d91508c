// Finds the sections of the manual that match a query, and the passage to show of each. Pure functions.

/**
 * An entry of the index. minicloud/web/pages/search_index.py describes its fields.
 * @typedef {{url: string, page: string, heading: string, text: string}} Section
 */

/** What a match is worth. Each word of the query counts, and so does the query as a whole. */
const POINTS = { wholeHeading: 30, heading: 10, page: 4, text: 1 };
/** Further matches in a text add nothing, or else the longest sections would always win. */
const MOST_COUNTED = 5;
/** The passage fills about two lines, and begins a few words before the match. */
const PASSAGE_LENGTH = 150;
const LEAD_IN_LENGTH = 40;

/** @param {string} query */
export function wordsOf(query) {
  return query.split(/\s+/).filter((word) => word !== "");
}

/**
 * Returns the sections that have all the words, best first. Equally good ones keep the manual's order.
 * @param {Section[]} sections
 * @param {string[]} words
 */
export function matches(sections, words) {
  const patterns = words.map((word) => patternOf([word]));
  const phrase = words.join(" ");
  const counted = words.length > 1 ? [...patterns, patternOf([phrase])] : patterns;
  return sections
    .filter((section) => patterns.every((pattern) => pointsOf(section, pattern) > 0))
    .map((section) => {
      const bonus = section.heading.toLowerCase() === phrase.toLowerCase() ? POINTS.wholeHeading : 0;
      return { section, points: counted.reduce((sum, pattern) => sum + pointsOf(section, pattern), bonus) };
    })
    .sort((one, other) => other.points - one.points)
    .map(({ section }) => section);
}

/**
 * @param {Section} section
 * @param {RegExp} pattern
 */
function pointsOf({ page, heading, text }, pattern) {
  const inHeading = heading.match(pattern) ? POINTS.heading : 0;
  const inPage = page.match(pattern) ? POINTS.page : 0;
  const inText = Math.min(text.match(pattern)?.length ?? 0, MOST_COUNTED) * POINTS.text;
  return inHeading + inPage + inText;
}

/**
 * Returns the part of a text around the whole query, or else around the first of its words.
 * @param {string} text
 * @param {string[]} words
 */
export function passageOf(text, words) {
  const ofPhrase = text.search(patternOf([words.join(" ")]));
  const found = ofPhrase >= 0 ? ofPhrase : text.search(patternOf(words));
  const start = found > LEAD_IN_LENGTH ? text.lastIndexOf(" ", found - LEAD_IN_LENGTH) + 1 : 0;
  const end = text.indexOf(" ", start + PASSAGE_LENGTH);
  const passage = end < 0 ? text.slice(start) : `${text.slice(start, end)} …`;
  return start === 0 ? passage : `… ${passage}`;
}

/**
 * Cuts a text into parts. Every second part is a match.
 * @param {string} text
 * @param {string[]} words
 */
export function splitAtMatches(text, words) {
  return text.split(patternOf(words));
}

/**
 * Matches any of the texts, in either case, at the start of a word: "lock" finds "locks" and
 * "max_lock", but not "clock".
 * @param {string[]} texts
 */
function patternOf(texts) {
  const choices = texts.map((text) => {
    const literal = text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
    return /^[a-z0-9]/i.test(text) ? `(?<![a-z0-9])${literal}` : literal;
  });
  return new RegExp(`(${choices.join("|")})`, "gi");
}
