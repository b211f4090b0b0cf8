// Computes rates and latencies from consecutive scrapes of the server's /metrics.

import { get } from "./api.js";
import { pollMs } from "./feed.js";

export const historyMs = 5 * 60 * 1000;

/** @typedef {{name: string, labels: Record<string, string>, value: number}} Sample */

/**
 * The interval between two scrapes. Rates are per second and latencies in seconds. A value is NaN
 * if it is unknown, such as the latency of no calls.
 * @typedef {{time: number, values: Record<string, number>}} Point
 */

/**
 * Parses berth's own metrics in the Prometheus text format, by series.
 * @param {string} text
 * @returns {Map<string, Sample>}
 */
export function parseMetrics(text) {
  const samples = new Map();
  for (const [, series, name, labels = "", value] of text.matchAll(/^(berth_(\w+)(\{.*\})?) (\S+)$/gm)) {
    const pairs = [...labels.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)].map((m) => [m[1], m[2]]);
    samples.set(series, { name, labels: Object.fromEntries(pairs), value: Number(value) });
  }
  return samples;
}

/**
 * Estimates a quantile from cumulative histogram buckets, as Prometheus does. Buckets with the same
 * bound are added.
 * @param {number} q
 * @param {Sample[]} buckets
 */
export function quantile(q, buckets) {
  /** @type {Map<number, number>} */
  const counts = new Map();
  for (const { labels, value } of buckets) {
    const bound = labels.le === "+Inf" ? Infinity : Number(labels.le);
    counts.set(bound, (counts.get(bound) ?? 0) + value);
  }
  const rank = q * (counts.get(Infinity) ?? 0);
  let [lower, below] = [0, 0];
  for (const [bound, n] of [...counts].sort((a, b) => a[0] - b[0])) {
    if (n >= rank && n > 0) return bound === Infinity ? lower : lower + ((bound - lower) * (rank - below)) / (n - below);
    [lower, below] = [bound, n];
  }
  return NaN;
}

// The console's own calls are not among these, except the lookups of the identity page, which
// never count as failed.
const lookups = /\/(Batch)?Lookup$/;
const places = /\/(Batch)?Place$/;
const locks = /\/(Acquire|Release|Renew)Lock$/;

/**
 * Returns the values of a Point. It returns none if the server has restarted between the scrapes.
 * @param {Map<string, Sample>} before
 * @param {Map<string, Sample>} after
 * @param {number} elapsed seconds
 * @returns {Point["values"]}
 */
export function difference(before, after, elapsed) {
  const counters = [...after].filter(([, s]) => /_(total|count|bucket)$/.test(s.name));
  const increases = counters.map(([series, s]) => ({ ...s, value: s.value - (before.get(series)?.value ?? 0) }));
  if (increases.some((s) => s.value < 0)) return {};
  /** @type {(name: string, method?: RegExp) => Sample[]} */
  const select = (name, method) => increases.filter((s) => s.name === name && (!method || method.test(s.labels.method)));
  /** @type {(name: string, method?: RegExp) => number} */
  const rate = (name, method) => select(name, method).reduce((sum, s) => sum + s.value, 0) / elapsed;
  const failures = select("requests_total").filter((s) => s.labels.result !== "served");
  /** @param {RegExp} method */
  const failed = (method) => failures.filter((s) => method.test(`/${s.labels.method}`)).reduce((sum, s) => sum + s.value, 0) / elapsed;
  return {
    commands: rate("commands_applied_total"),
    lookups: rate("call_duration_seconds_count", lookups),
    places: rate("call_duration_seconds_count", places),
    locks: rate("call_duration_seconds_count", locks),
    failedPlaces: failed(places),
    failedLookups: failed(lookups),
    failedOthers: failed(/(Remove|Session|Lock)$/),
    shed: rate("requests_shed_total"),
    lookupLatency: quantile(0.99, select("call_duration_seconds_bucket", lookups)),
    placeLatency: quantile(0.99, select("call_duration_seconds_bucket", places)),
    diskMedian: quantile(0.5, select("disk_write_duration_seconds_bucket")),
    diskLatency: quantile(0.99, select("disk_write_duration_seconds_bucket")),
  };
}

/** Returns a function that scrapes once, and returns the points of the last five minutes. */
export function metricsLoader() {
  /** @type {Point[]} */
  let points = [];
  let last = { time: 0, samples: new Map() };
  return async (/** @type {AbortSignal} */ signal) => {
    const samples = parseMetrics(await (await get("metrics", signal)).text());
    const time = Date.now();
    const elapsed = time - last.time;
    const values = elapsed > 0 && elapsed < 4 * pollMs ? difference(last.samples, samples, elapsed / 1000) : {};
    last = { time, samples };
    points = [...points.filter((p) => p.time > time - historyMs), { time, values }];
    return points;
  };
}
