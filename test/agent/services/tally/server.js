// A counter for each key, in Redis, behind berth agent without hooks. test/database/faultapp runs it.
//
//   node server.js PORT REDIS_URL [BUG]
//
//   stale-cache         it keeps its copy when the epoch changes
//   save-at-shutdown    it stores the counters only on SIGTERM
//   no-queue            two requests for one key can interleave
//   no-fence            it stores a count without any check
//   no-order            it checks the epoch, but ioredis resends a command whose first copy can arrive late
//   increment           it numbers its calls as order.lua does, and increments, so a resent call counts twice
//   read-skips-new-key  a read does not claim a key that has no row, but keeps its empty copy
//   two-workers         connections alternate between two sets of copies, as with workers that the agent has missed

import { createServer } from "node:http";
import { Redis } from "ioredis";

const [port, url, bug] = process.argv.slice(2);
if (!url) throw new Error("usage: node server.js PORT REDIS_URL [BUG]");
const redis = new Redis(url).on("error", (error) => console.error(error.message));

const FENCE = `
  if ARGV[1] < (redis.call('HGET', KEYS[1], 'epoch') or '') then return redis.error_reply('STALE') end
  redis.call('HSET', KEYS[1], 'epoch', ARGV[1])
  local count = tonumber(redis.call('HGET', KEYS[1], 'count') or 0)`;
const SKIP_NEW_KEY = "if redis.call('EXISTS', KEYS[1]) == 0 then return 0 end";
const SET = "redis.call('HSET', KEYS[1], 'count', ARGV[2])";

/** @typedef {{counters: Map<string, {epoch: string, count: number}>, queues: Map<string, Promise<unknown>>}} Worker */
/** @type {() => Worker} */
const newWorker = () => ({ counters: new Map(), queues: new Map() });
const [first, second] = [newWorker(), newWorker()];
/** @type {WeakSet<object>} */
const connectionsOfSecond = new WeakSet();

/** @type {(key: string, epoch: string, count: number) => Promise<unknown>} */
function save(key, epoch, count) {
  if (bug === "no-fence") return redis.hset(key, "count", count);
  let write = `if tonumber(ARGV[2]) ~= count + 1 then return redis.error_reply('CONFLICT') end ${SET}`;
  if (bug === "no-order" || bug === "save-at-shutdown" || bug === "no-queue") write = SET;
  if (bug === "increment") write = "if tonumber(ARGV[2]) >= count then redis.call('HINCRBY', KEYS[1], 'count', 1) end";
  return redis.eval(`${FENCE} ${write}`, 1, key, epoch, count);
}

/** @type {(worker: Worker, key: string, epoch: string, increment: boolean) => Promise<number>} */
async function serve({ counters }, key, epoch, increment) {
  let counter = counters.get(key);
  if (!counter || (counter.epoch !== epoch && bug !== "stale-cache")) {
    const skip = bug === "read-skips-new-key" && !increment ? SKIP_NEW_KEY : "";
    counter = { epoch, count: Number(await redis.eval(`${skip} ${FENCE} return count`, 1, key, epoch)) };
    counters.set(key, counter);
  }
  if (!increment) return counter.count;
  const count = counter.count + 1;
  if (bug !== "save-at-shutdown") await save(key, epoch, count);
  counter.count = count;
  return count;
}

const server = createServer((request, response) => {
  const key = request.headers["berth-identity"];
  if (typeof key !== "string") return void response.writeHead(404).end();
  const epoch = String(request.headers["berth-epoch"]).padStart(20, "0");
  const worker = connectionsOfSecond.has(request.socket) ? second : first;
  const turn = (worker.queues.get(key) ?? Promise.resolve())
    .then(() => serve(worker, key, epoch, request.method === "POST"))
    .then((count) => response.end(`${count}\n`))
    .catch((error) => {
      worker.counters.delete(key);
      response.writeHead(500).end(error.message);
    });
  if (bug !== "no-queue") worker.queues.set(key, turn);
});

let connections = 0;
server.on("connection", (socket) => {
  if (bug === "two-workers" && ++connections % 2 === 0) connectionsOfSecond.add(socket);
});
server.listen(Number(port), "127.0.0.1");

process.on("SIGTERM", async () => {
  if (bug === "save-at-shutdown") await Promise.allSettled([...first.counters].map(([key, c]) => save(key, c.epoch, c.count)));
  process.exit(0);
});
