// What an application may decide about its jobs: the policy of a name, and the time of a retry. The agent applies both.

import { inspect } from "node:util";
import { HandlerError } from "./error.js";

/** @typedef {{ timeoutMs?: number | undefined, hasNoTimeout?: true, maxRunning: number | undefined }} Policy as the agent gets it */

// The same limits as in Go's package jobs.
export const RUNNING_DEFAULT = 256;
const RUNNING_MAX = 4096;
const TIMEOUT_MAX_MS = 24 * 3_600_000;
const RETRY_AFTER_MAX_MS = 24 * 3_600_000;

const FIELDS = ["run", "timeout", "maxRunning"];

/** A job throws it to choose the delay before its next attempt. */
export class RetryAfter extends Error {
  name = "RetryAfter";

  /**
   * @param {number} milliseconds
   * @param {{ cause?: unknown }} [options]
   */
  constructor(milliseconds, options) {
    if (typeof milliseconds !== "number" || Number.isNaN(milliseconds)) {
      throw new TypeError(`invalid delay ${inspect(milliseconds)}: pass milliseconds, as in new RetryAfter(30_000, { cause })`);
    }
    const delay = Math.ceil(Math.min(Math.max(milliseconds, 0), RETRY_AFTER_MAX_MS));
    const cause = /** @type {any} */ (options?.cause);
    const reason = cause === undefined ? "" : `: ${cause?.message ?? inspect(cause)}`;
    super(`the job has asked for a retry after ${delay} ms${reason}`, options);
    this.milliseconds = delay;
  }
}

/**
 * Returns the delay that a failed attempt has chosen, if any.
 *
 * @param {unknown} error of the attempt
 */
export function requestedDelayOf(error) {
  return error instanceof HandlerError && error.cause instanceof RetryAfter ? error.cause.milliseconds : undefined;
}

/**
 * Splits a job that is given as an object into its handler and its policy. The policy is undefined if the object sets
 * nothing.
 *
 * @param {string} name
 * @param {any} job
 * @returns {{ run: Function, policy: Policy | undefined }}
 */
export function parseJobWithPolicy(name, job) {
  if (typeof job.run !== "function" || Object.keys(job).some((field) => !FIELDS.includes(field))) {
    throw new TypeError(`the job ${name} must be a function, or have only the function run, timeout and maxRunning: write { timeout: 60_000, async run(job) { ... } }`);
  }
  const { timeout, maxRunning } = job;
  if (timeout !== undefined && timeout !== Infinity && !(typeof timeout === "number" && timeout > 0 && timeout <= TIMEOUT_MAX_MS)) {
    throw new TypeError(`invalid timeout ${inspect(timeout)} of the job ${name}: pass milliseconds above 0, up to 24 hours, or Infinity`);
  }
  if (maxRunning !== undefined && !(Number.isInteger(maxRunning) && maxRunning >= 1 && maxRunning <= RUNNING_MAX)) {
    throw new TypeError(`invalid maxRunning ${inspect(maxRunning)} of the job ${name}: pass an integer from 1 to ${RUNNING_MAX}`);
  }
  if (timeout === Infinity) return { run: job.run.bind(job), policy: { hasNoTimeout: true, maxRunning } };
  const hasPolicy = timeout !== undefined || maxRunning !== undefined;
  return { run: job.run.bind(job), policy: hasPolicy ? { timeoutMs: timeout && Math.ceil(timeout), maxRunning } : undefined };
}
