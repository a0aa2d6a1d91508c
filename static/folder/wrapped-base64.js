// Recognizes a line of a secret in base64 that was pasted with its line breaks. In a .env file, a line such as
// c2VjcmV0IQ== is valid, and would become the name of a key. minicloud/parsing/wrapped_base64.py has the same rules.

/** The length from which base64 counts as a full line. Tools wrap it at 60, 64 or 76 characters. */
const MIN_FULL_LINE = 40;
const FULL_LINE = new RegExp(String.raw`(?<![\w+/-])([\w+/-]{${MIN_FULL_LINE},})\\?[ \t]*$`);
/** Only these characters can come before a single "=". */
const LAST_LINE = /^([\w+/-]+(?:==|(?<=[AEIMQUYcgkosw048])=))[ \t]*$/;
const ORDINARY_NAME = /^(?:[A-Z]{4,}|[a-z]{4,}|[A-Z0-9]*_[A-Z0-9_]*|[a-z0-9]*_[a-z0-9_]*)=$/;
/** The beginning of a name such as Serilog__WriteTo__0__Args__connectionString. */
const DOTNET_NAME = /^[A-Z][a-z]{2}\w*__/;
const UNLIKE_A_NAME = /[0-9+]|==|[A-Za-z]{64}/;

/**
 * Returns whether an assignment is the rest of the base64 in the previous one, or a secret by itself.
 * DB_PASSWORD= is an empty value, even below a long secret.
 * @param {string} previous
 * @param {string} assignment
 */
export function isWrappedBase64(previous, assignment) {
  const line = LAST_LINE.exec(assignment)?.[1];
  if (line === undefined || ORDINARY_NAME.test(line) || DOTNET_NAME.test(line)) return false;
  const above = FULL_LINE.exec(previous)?.[1];
  if (above !== undefined && (line.endsWith("==") || hasBothCases(above))) {
    return line.length % 4 === 0 || (above + line).length % 4 === 0;
  }
  const isLong = line.length >= (line.endsWith("==") ? MIN_FULL_LINE / 2 : MIN_FULL_LINE);
  return isLong && line.length % 4 === 0 && hasBothCases(line) && UNLIKE_A_NAME.test(line);
}

/** @param {string} text */
function hasBothCases(text) {
  return text !== text.toLowerCase() && text !== text.toUpperCase();
}
