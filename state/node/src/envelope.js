// Converts an envelope from and to JSON. An envelope is anything that contains jobs or messages: a header, or a frame
// of the link.
//
// In a parsed envelope, the `args` of each entry are a string with their JSON. Only a handler gets them decoded. So this
// library passes on exactly what another language has written, such as a 64-bit integer, and no arguments can make a
// whole envelope fail.

/** This cannot match within a string, where a quote is escaped. */
const ARGS_NAME = /"args"\s*:\s*/g;

const STRING = String.raw`"[^"\\]*(?:\\.[^"\\]*)*"?`;
const SCALAR = new RegExp(`${STRING}|[^,}]*`, "y");
const STRING_OR_BRACKET = new RegExp(`${STRING}|([[{])|([\\]}])`, "g");
const QUOTED_ARGS = new RegExp(`"args":(${STRING})`, "g");

/**
 * @param {string} text
 * @returns {any}
 */
export function parseEnvelope(text) {
  let quoted = "";
  let end = 0;
  for (ARGS_NAME.lastIndex = 0; ARGS_NAME.test(text); ARGS_NAME.lastIndex = end) {
    const start = ARGS_NAME.lastIndex;
    quoted += text.slice(end, start);
    end = endOfValue(text, start);
    quoted += JSON.stringify(text.slice(start, end));
  }
  return JSON.parse(quoted + text.slice(end));
}

/** @param {object} envelope */
export function printEnvelope(envelope) {
  return JSON.stringify(envelope).replace(QUOTED_ARGS, (_, quoted) => `"args":${JSON.parse(quoted)}`);
}

/**
 * Returns the index after a JSON value, which it does not validate.
 *
 * @param {string} text
 * @param {number} start of the value
 */
function endOfValue(text, start) {
  if (text[start] !== "[" && text[start] !== "{") {
    SCALAR.lastIndex = start;
    SCALAR.test(text);
    return SCALAR.lastIndex;
  }
  STRING_OR_BRACKET.lastIndex = start;
  let depth = 0;
  for (let token; (token = STRING_OR_BRACKET.exec(text));) {
    const [, opening, closing] = token;
    if (opening) depth++;
    if (closing && --depth === 0) return STRING_OR_BRACKET.lastIndex;
  }
  return text.length;
}
