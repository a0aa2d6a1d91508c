// Formats JSON. Only white space changes: numbers, escapes and duplicate keys stay as they are.

const INDENT = "  ";
/** Indentation stops growing at this depth. Otherwise, deeply nested JSON would become huge. */
const MAX_INDENT_LEVELS = 40;
/** Longer texts do not count as JSON, because parsing them would freeze the browser. */
const MAX_JSON_LENGTH = 256 * 1024;

const OBJECT_OR_LIST = /^\s*[[{]/;
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}:,]|[^\s[\]{}:,"]+/g;

/** Whether a text is a JSON object or list. */
export function isJson(text) {
  return text.length <= MAX_JSON_LENGTH && OBJECT_OR_LIST.test(text) && parseError(text) === "";
}

/** Returns why `after` is not JSON, if `before` was a JSON object or list. Otherwise, returns "". */
export function breakage(before, after) {
  return OBJECT_OR_LIST.test(before) && parseError(before) === "" ? parseError(after) : "";
}

function parseError(text) {
  try {
    JSON.parse(text);
    return "";
  } catch (error) {
    return error.message;
  }
}

/** Pretty-prints valid JSON. Returns {shown, cut}, where `cut` is true if `shown` was truncated to `maxLength`. */
export function layOut(text, maxLength) {
  const parts = [];
  let [length, level, before] = [0, 0, ""];
  for (const [token] of text.matchAll(TOKEN)) {
    if (token === "}" || token === "]") level = Math.max(0, level - 1); // A mask may have covered the opening one.
    const gap = gapBetween(before, token, level);
    parts.push(gap, token);
    length += gap.length + token.length;
    if (length > maxLength) return { shown: parts.join("").slice(0, maxLength), cut: true };
    if (token === "{" || token === "[") level += 1;
    before = token;
  }
  return { shown: parts.join(""), cut: false };
}

/** Returns JSON on one line, with `space` after commas and colons. */
export function onOneLine(text, space) {
  return Array.from(text.matchAll(TOKEN), ([token]) => (token === "," || token === ":" ? token + space : token)).join("");
}

function gapBetween(before, token, level) {
  const opened = before === "{" || before === "[";
  const closes = token === "}" || token === "]";
  if (before === "" || token === "," || token === ":" || (opened && closes)) return "";
  if (before === ":") return " ";
  return `\n${INDENT.repeat(Math.min(level, MAX_INDENT_LEVELS))}`;
}
