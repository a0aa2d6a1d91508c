// Parses the lines of a .env file that mean the same in every dialect.
//
// This is a subset of minicloud/parsing/env_text.py. Shells, Docker and python-dotenv disagree about
// `\`, `$` and `#`, so a value must not have them.

/** @typedef {{line: number, name: string, value: string}} Assignment */

const BLANK_OR_COMMENT = /^\s*(?:#|$)/;
const ASSIGNMENT = /^\s*(?:export[ \t]+)?([\p{L}\p{N}_./-]+)[ \t]*=(.*)$/u;
/** Also matches control characters other than tabs, which a text field would change or hide. */
const AMBIGUOUS = /[\\$#]|[^\P{Cc}\t]/u;
const QUOTED = /^(?:'([^']*)'|"([^"]*)")$/;
/** The lookbehind keeps a long run of blanks from being searched again and again. */
const OUTER_BLANKS = /^[ \t]+|(?<![ \t])[ \t]+$/g;

/** A line cannot be taken. The message never has the line's text, which may be a secret. */
export class LineError extends Error {
  /**
   * @param {number} line
   * @param {string} reason
   */
  constructor(line, reason) {
    super(`line ${line} ${reason}`);
  }
}

/**
 * Throws LineError for the first line that is neither blank, nor a comment, nor a simple assignment.
 * @param {string} text
 */
export function parseEnvLines(text) {
  /** @type {Assignment[]} */
  const assignments = [];
  for (const [index, content] of text.split(/\r\n|\r|\n/).entries()) {
    if (BLANK_OR_COMMENT.test(content)) continue;
    const line = index + 1;
    const match = ASSIGNMENT.exec(content);
    const value = match === null ? null : valueOf(match[2]);
    if (match === null || value === null) {
      throw new LineError(line, "is not a one-line NAME=value without \\, $ or #");
    }
    assignments.push({ line, name: match[1], value });
  }
  return assignments;
}

/**
 * Returns the value that the text after the `=` means, or null if that is not certain.
 * @param {string} written
 */
function valueOf(written) {
  if (AMBIGUOUS.test(written)) return null;
  const text = written.replace(OUTER_BLANKS, "");
  if (!/^['"]/.test(text)) return text;
  const match = QUOTED.exec(text);
  return match === null ? null : (match[1] ?? match[2]);
}
