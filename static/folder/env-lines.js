// Parses the lines of a .env file that mean the same in every dialect.
//
// This is a subset of minicloud/parsing/env_text.py. Shells, Docker and python-dotenv disagree about
// `$` and `#` outside single quotes, and about escapes. A backslash without quotes is kept, as in
// the path C:\logs.

/** @typedef {{line: number, name: string, value: string}} Assignment */

const BLANK_OR_COMMENT = /^\s*(?:#|$)/;
const ASSIGNMENT = /^\s*(?:export[ \t]+)?([\p{L}\p{N}_./-]+)[ \t]*=(.*)$/u;
/** A text field would change or hide these. */
const CONTROL_CHARACTER = /[^\P{Cc}\t]/u;
const UNQUOTED = /^(?!['"])([^$#]*)$/;
/** Unlike a shell, python-dotenv expands ${NAME} here, and lets a backslash escape a backslash or the closing quote. */
const SINGLE_QUOTED = /^'(?!.*\\[\\'])(?!.*\$\{)([^']*)'$/;
const DOUBLE_QUOTED = /^"([^"\\$#]*)"$/;
/** A backslash that is meant to join two lines. It does not match the end of a path such as C:\logs\. */
const CONTINUED = /[ \t]\\\n|\\\n[ \t]+[^\s#]/;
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
  const lines = text.split(/\r\n|\r|\n/);
  for (const [index, content] of lines.entries()) {
    if (BLANK_OR_COMMENT.test(content)) continue;
    const line = index + 1;
    const match = ASSIGNMENT.exec(content);
    const value = match === null ? null : valueOf(match[2]);
    if (match === null || value === null || CONTINUED.test(`${content}\n${lines[index + 1] ?? ""}`)) {
      throw new LineError(line, "is not a one-line NAME=value, or has an unclear \\, $ or #");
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
  if (CONTROL_CHARACTER.test(written)) return null;
  const text = written.replace(OUTER_BLANKS, "");
  const match = UNQUOTED.exec(text) ?? SINGLE_QUOTED.exec(text) ?? DOUBLE_QUOTED.exec(text);
  return match?.[1] ?? null;
}
