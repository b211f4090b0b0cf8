// Converts the API's values to text.

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const precise = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });

/**
 * Formats a count. The API omits zeros, and sends large numbers as strings.
 * @param {number | string | undefined} n
 */
export const count = (n) => whole.format(Number(n ?? 0));

/** @param {number} n */
export const compact = (n) => short.format(n < 10 ? Math.round(n * 10) / 10 : n);

/**
 * Formats a multiple of a share with the digits of berth count. Go rounds an exact tie, which is an
 * odd number of eighths, to the even digit, and toFixed rounds it up.
 * @param {number | undefined} multiple
 */
export function times(multiple) {
  if (multiple === undefined) return "–";
  const roundsDown = (multiple * 8) % 4 === 1; // 0.125 and 0.625
  return `${(roundsDown ? multiple - 0.001 : multiple).toFixed(2)}×`;
}

/**
 * @param {number | string | undefined} n
 * @param {string} noun
 */
export const plural = (n, noun) => `${count(n)} ${noun}${Number(n) === 1 ? "" : "s"}`;

/** @param {number | undefined} n */
export const identities = (n) => `${count(n)} ${n === 1 ? "identity" : "identities"}`;

/**
 * Parses a duration of the API, such as "1.5s".
 * @param {string | undefined} text
 */
export const seconds = (text) => parseFloat(text ?? "0");

/** @param {number} s seconds */
export function duration(s) {
  if (s <= 0) return "0 s";
  if (s < 0.995) return `${precise.format(s * 1000)} ms`;
  if (s < 9.95) return `${s.toFixed(1)} s`;
  if (s < 120) return `${Math.round(s)} s`;
  if (s < 7200) return `${Math.round(s / 60)} min`;
  if (s < 172800) return `${Math.round(s / 3600)} h`;
  return `${Math.round(s / 86400)} days`;
}

/**
 * Formats how long ago a time was, by the browser's clock.
 * @param {string | undefined} time
 */
export const age = (time) => (time ? duration(Math.floor((Date.now() - Date.parse(time)) / 1000)) : "–");

/** Compares names as people do, with 2 before 10. */
export const byName = new Intl.Collator("en", { numeric: true }).compare;

/**
 * Formats the time of day in the browser's time zone.
 * @param {string | number} time
 */
export const clock = (time) => new Date(time).toTimeString().slice(0, 8);

/**
 * Formats a time to the millisecond, with its date unless that is today.
 * @param {string | undefined} time
 */
export function timestamp(time) {
  if (!time) return "";
  const d = new Date(time);
  const date = d.toDateString() === new Date().toDateString() ? "" : `${d.toLocaleDateString("en-CA")} `;
  return `${date}${clock(time)}.${String(d.getMilliseconds()).padStart(3, "0")}`;
}

/**
 * Turns an enum value into words.
 * @param {string | undefined} value
 */
export const words = (value) => String(value ?? "unknown").toLowerCase().replaceAll("_", " ");

/**
 * Capitalizes a server's message, unless it begins with the name berth, and ends it with a period.
 * @param {string} text
 */
export const sentence = (text) => text.replace(/^(?!berth )[a-z](?=[a-z]* )/, (c) => c.toUpperCase()).replace(/\.?$/, ".");
