// The ledger service in Node.js. ledger_test.go describes it. Do not change it to suit a later version.

/** @import { Job, Key } from "berth-state" */
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import pg from "pg";
import { State } from "berth-state";

/**
 * @typedef {{ lines: string[], steps: number[], attempt: number }} Ledger
 * @typedef {{ line: string, to: string, at: number }} Order
 */

const [kind, port] = process.argv.slice(2);
const isFaulty = process.env.LEDGER === "faulty";

/**
 * @param {Order} order
 * @param {Ledger} ledger
 * @param {Key} key
 */
function apply({ line, to }, ledger, key) {
  ledger.lines.push(line);
  if (to) key.send(kind, to, "append", line);
}

/** @param {string} line */
function checkLine(line) {
  if (isFaulty && line.startsWith("hard")) throw new Error("the line is too hard");
}

/** @type {Ledger} */
const initial = { lines: [], steps: [], attempt: 0 };
const ledgers = await State.open(new pg.Pool(), kind, initial, {
  migrate: (isFaulty ? [1] : [1, 2]).map((step) => (/** @type {Ledger} */ ledger) => { ledger.steps.push(step); }),
  jobs: {
    async order(/** @type {Job<Ledger, Order>} */ job) {
      if (isFaulty && job.args.line === "hard, endless job" && job.attempt > 1) await new Promise(() => {});
      checkLine(job.args.line);
      return (ledger, key) => {
        ledger.attempt = Math.max(ledger.attempt, job.attempt);
        apply(job.args, ledger, key);
      };
    },
  },
  messages: {
    append(ledger, _key, { args }) {
      checkLine(args);
      ledger.lines.push(args);
    },
  },
});

createServer(async (request, response) => {
  if (request.method !== "POST") return response.end(); // the agent's health check
  try {
    const order = /** @type {Order} */ (await json(request));
    const value = await ledgers.update(request.headers, (ledger, key) => {
      if (order.at) key.schedule("order", { id: order.line, at: order.at, args: order });
      else apply(order, ledger, key);
    });
    return response.end(JSON.stringify(value));
  } catch (error) {
    return response.writeHead(500).end(String(error));
  }
}).listen(Number(port), "127.0.0.1");
