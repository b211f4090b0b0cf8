// One connection to berth agent, with calls in both directions. berth's docs/internals/link.md describes the protocol.

import { connect } from "node:net";
import { inspect } from "node:util";
import { missingRowOf } from "./causes.js";
import { parseEnvelope, printEnvelope } from "./envelope.js";
import { HandlerError } from "./error.js";
import { requestedDelayOf } from "./policy.js";

/**
 * A Frame is one line of JSON. With `op`, it is a call with the number `n`. Without `op`, it is the reply to the other
 * side's call with that number.
 *
 * @typedef {Record<string, any>} Frame
 * @typedef {(call: Frame, signal: AbortSignal) => Frame | Promise<Frame>} Handler its signal aborts if the agent stops the call
 */

const ERROR_LENGTH_MAX = 2000;

export class Link {
  isClosed = false;
  #socket;
  #handle;
  #unread = "";
  #lastN = 0;
  /** @type {Map<number, (reply: Frame) => void>} the State's calls that have no reply yet */
  #awaited = new Map();
  #callers = 0;
  /** @type {Map<number, AbortController>} the agent's calls that are running */
  #running = new Map();

  /**
   * @param {URL} url
   * @param {Frame} hello
   * @param {Handler} handle
   */
  constructor(url, hello, handle) {
    this.#handle = handle;
    // The link is plain TCP, because fetch would obey the application's proxy settings. An idle link must not keep the
    // process from exiting, so the socket is unref'd.
    this.#socket = connect({ host: url.hostname, port: Number(url.port), noDelay: true }).setEncoding("utf8").unref();
    this.#socket.on("data", (text) => {
      try {
        this.#receive(String(text));
      } catch (error) {
        this.close(describe(error)); // the remaining frames are lost, so their calls would never end
      }
    });
    this.#socket.on("error", (error) => this.close(error.message));
    this.#socket.on("close", () => this.close());
    this.send({ ...hello, pid: process.pid, secret: url.pathname.slice(1) });
  }

  /**
   * Sends a call, and returns the agent's reply, which may be an error. There is no timeout here, because the agent
   * limits the time of each call.
   *
   * @param {Frame} call
   * @returns {Promise<Frame>}
   */
  async call(call) {
    if (this.#callers++ === 0) this.#socket.ref(); // the process must not exit while a caller waits
    const reply = await this.callInBackground(call);
    if (--this.#callers === 0) this.#socket.unref();
    return reply;
  }

  /**
   * Like call, but the process may exit while this call waits for its reply.
   *
   * @param {Frame} call
   * @returns {Promise<Frame>}
   */
  callInBackground(call) {
    if (this.isClosed) return Promise.resolve({ error: "the link to the agent has closed" });
    const n = ++this.#lastN;
    this.send({ ...call, n });
    return new Promise((resolve) => this.#awaited.set(n, resolve));
  }

  /** @param {string} [reason] */
  close(reason) {
    const error = `the link to the agent has closed${reason ? ` (${reason})` : ""}`;
    this.isClosed = true;
    this.#socket.uncork();
    this.#socket.destroy();
    for (const resolve of this.#awaited.values()) resolve({ error });
    this.#awaited.clear();
    for (const controller of this.#running.values()) controller.abort(new Error(error));
  }

  /** @param {Frame} frame */
  send(frame) {
    if (this.isClosed) return;
    // One commit can end many jobs, each of which sends a frame. Corking until the next tick lets them share one system
    // call.
    if (this.#socket.writableCorked === 0) {
      this.#socket.cork();
      process.nextTick(() => this.#socket.uncork());
    }
    this.#socket.write(`${printEnvelope(frame)}\n`);
  }

  /** @param {string} text */
  #receive(text) {
    const lines = text.split("\n");
    lines[0] = this.#unread + lines[0];
    this.#unread = lines.pop() ?? "";
    for (const line of lines) {
      const frame = parseEnvelope(line);
      if (frame.op === "stop") this.#running.get(frame.n)?.abort(new Error("berth agent has told this job or onDeadline to stop"));
      else if (frame.op) this.#reply(frame);
      else this.#deliver(frame);
    }
  }

  /** @param {Frame} reply */
  #deliver(reply) {
    this.#awaited.get(reply.n)?.(reply);
    this.#awaited.delete(reply.n);
  }

  /** @param {Frame} call */
  async #reply(call) {
    const { n } = call;
    const controller = new AbortController();
    this.#running.set(n, controller);
    try {
      this.send({ ...(await this.#handle(call, controller.signal)), n });
    } catch (error) {
      const isHandlerError = error instanceof HandlerError || undefined;
      const details = { isHandlerError, retryAfterMs: requestedDelayOf(error), missingRow: missingRowOf(error) };
      this.send({ n, error: describe(error, call.op === "deadline"), ...details });
    } finally {
      this.#running.delete(n);
    }
  }
}

/**
 * Returns the text of an error for a reply. It is never empty, because the agent would take an empty error for a
 * success.
 *
 * @param {any} error whatever the user's code has thrown
 * @param {boolean} withStack adds the stack, because only the agent's log can show where onDeadline, a job or a message has failed
 * @returns {string}
 */
export function describe(error, withStack = false) {
  if (error instanceof HandlerError) return describe(error.cause, true);
  // Under Jest, Node.js's own errors are no instances of Error. Some libraries' errors only inherit from it.
  const isError = Error.isError(error) || error instanceof Error;
  if (!isError) return `thrown: ${inspect(error)}`.slice(0, ERROR_LENGTH_MAX);
  const frames = withStack ? String(error.stack).split("\n").filter((line) => /^\s+at /.test(line)) : [];
  return [`${error.name}: ${error.message}`, ...frames].join("\n").slice(0, ERROR_LENGTH_MAX);
}
