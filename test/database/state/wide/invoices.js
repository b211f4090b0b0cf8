// Usage: node invoices.js PORT URL
//
// The service in Node.js. state_linux_test.go describes its protocol.
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import pg from "pg";
import { State } from "berth-state";

/** @typedef {{ count: number, lines: object }} Invoice */
/** @typedef {import("node:http").IncomingMessage} Request */

const [port, connectionString] = process.argv.slice(2);
const pool = new pg.Pool({ connectionString, max: 16, idleTimeoutMillis: 0 });
const farFuture = Date.now() + 86_400_000;
/** @type {Invoice} */
const initial = { count: 0, lines: {} };
let sample = "";
let finished = 0;

/** @param {Invoice} invoice */
function increment(invoice) {
  invoice.count += 1;
}

/** @param {Invoice} invoice */
function finish(invoice) {
  invoice.count += 1;
  finished += 1;
}

/** @param {string} value */
function write(value) {
  return pool.query("UPDATE samples SET value = $1 WHERE id = 1", [value]);
}

const handlers = {
  jobs: { count: () => finish, limited: { timeout: 60_000, maxRunning: 1, run: () => finish } },
  messages: { count: finish },
};

/** @type {Record<string, State<Invoice>>} */
const states = {
  plain: await State.open(pool, "plain", initial),
  timed: await State.open(pool, "timed", initial, {
    deadline: (invoice) => (invoice.count ? farFuture + invoice.count : null),
    onDeadline: async () => {},
  }),
  worker: await State.open(pool, "worker", initial, handlers),
  repaired: await State.open(pool, "repaired", initial, handlers),
  stepped: await State.open(pool, "stepped", initial, { migrate: [increment] }),
  swept: await State.open(pool, "swept", initial, { migrate: [increment] }),
};

/** @type {Record<string, (state: State<Invoice>, req: Request) => unknown>} */
const operations = {
  async set(state, req) {
    sample = await text(req);
    await state.update(req.headers, (invoice) => { Object.assign(invoice, JSON.parse(sample)); });
  },
  get: (state, req) => state.get(req.headers),
  update: async (state, req) => (await state.update(req.headers, increment)).count,
  parse: () => JSON.parse(sample),
  write: () => write(sample),
  rewrite: () => write(JSON.stringify(JSON.parse(sample))),
  async select() {
    const { rows } = await pool.query("SELECT value FROM berth_state WHERE identity LIKE 'swept/%'");
    for (const row of rows) JSON.parse(row.value.slice("v1:".length));
    return rows.length;
  },
  async headers() {
    const { rows } = await pool.query("SELECT split_part(value, chr(10), 1) AS line FROM berth_state WHERE identity LIKE 'repaired/%'");
    for (const row of rows) JSON.parse(row.line.slice("j".length));
    return rows.length;
  },
  async list() {
    const keys = [];
    for await (const { key } of states.swept.list()) keys.push(key);
    return keys.length;
  },
  sweep: () => states.swept.sweep(),
  schedule: (state, req) => state.update(req.headers, (invoice, key) => { increment(invoice); key.schedule("count"); }),
  limited: (state, req) => state.update(req.headers, (invoice, key) => { increment(invoice); key.schedule("limited"); }),
  later: (state, req) => state.update(req.headers, (invoice, key) => { increment(invoice); key.scheduleWithToken("count", { id: "due", at: farFuture }); }),
  cancel: (state, req) => state.update(req.headers, (invoice, key) => { increment(invoice); key.cancel("due"); }),
  send: (state, req) => state.update(req.headers, (invoice, key) => { increment(invoice); key.send("worker", "inbox", "count"); }),
  finished: () => finished,
};

/** @param {Request} req */
async function run(req) {
  const url = new URL(req.url ?? "", "http://service");
  const state = states[url.pathname.split("/")[1]];
  const op = url.searchParams.get("op") ?? "";
  const n = Number(url.searchParams.get("n"));
  if (op === "watch") {
    for await (const invoice of state.watch(req.headers)) {
      if (invoice.count >= n) return 0;
    }
  }
  let result;
  for (let i = 0; i < n; i++) result = await operations[op](state, req);
  return typeof result === "number" ? result : 0;
}

const server = createServer((req, res) => {
  run(req).then((result) => res.end(String(result)), (error) => res.writeHead(500).end(String(error)));
});
server.keepAliveTimeout = 0; // the callers do not retry on a connection that the server has just closed
server.listen(Number(port), "127.0.0.1");
