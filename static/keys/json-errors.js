// Finds the first error in JSON. The messages of `JSON.parse` differ between browsers, and many of
// them have no position.

/** A string, which ends with its line at the latest; a punctuation mark; or any other word. */
const TOKEN = /"[^"\\\n]*(?:\\.[^"\\\n]*)*"?|[[\]{}:,]|[^ \t\r\n[\]{}:,"]+/g;

/**
 * Returns the index of the first token that is wrong. If the JSON is only incomplete, returns the
 * end of its last token.
 * @param {string} text
 */
export function errorPosition(text) {
  /** The closing bracket of each object or list that is open. */
  const closers = [];
  let expected = "value";
  let previous = "";
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    const mayClose = expected === "comma" || previous === "{" || previous === "[";
    if (mayClose && token === closers.at(-1)) {
      closers.pop();
      expected = "comma";
    } else if (expected === "comma" && token === "," && closers.length > 0) {
      expected = closers.at(-1) === "}" ? "name" : "value";
    } else if (expected === "name" && token.startsWith('"') && isScalar(token)) {
      expected = "colon";
    } else if (expected === "colon" && token === ":") {
      expected = "value";
    } else if (expected === "value" && token === "{") {
      closers.push("}");
      expected = "name";
    } else if (expected === "value" && token === "[") {
      closers.push("]");
    } else if (expected === "value" && isScalar(token)) {
      expected = "comma";
    } else {
      return index;
    }
    previous = token;
  }
  return text.trimEnd().length;
}

/** @param {string} token */
function isScalar(token) {
  try {
    JSON.parse(token);
    return true;
  } catch {
    return false;
  }
}
