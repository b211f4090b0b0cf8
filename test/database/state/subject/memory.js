// Usage: node memory.js KEYS DRIVER [URL]
//
// Changes each key once, and prints by how many MiB the live heap has grown. The resident memory would
// mostly show V8's room for garbage, which follows the machine's memory and load.
// Without a URL of PostgreSQL, the pool is one that stores nothing, and so takes a fraction of the time.
import { EventEmitter } from "node:events";
import { setImmediate } from "node:timers/promises";
import v8 from "node:v8";
import vm from "node:vm";
import pg from "pg";
import { State } from "berth-state";

const CALLERS = 256;
const [keys, url] = [Number(process.argv[2]), process.argv[4]];

const client = {
  query: () => setImmediate({ rows: [["1", "0", null]], rowCount: 1 }),
  release() {},
  on() {},
  off() {},
};
const emptyPool = Object.assign(new EventEmitter(), { totalCount: 0, connect: async () => client });
const pool = url ? new pg.Pool({ connectionString: url, allowExitOnIdle: true }) : emptyPool;
const options = url ? {} : { groupCommit: false }; // or the State would warn of the empty pool
const carts = await State.open(pool, "cart", { items: /** @type {number[]} */ ([]) }, options);

v8.setFlagsFromString("--expose-gc");
function liveBytes() {
  vm.runInNewContext("gc()");
  return process.memoryUsage().heapUsed;
}

const before = liveBytes();
let next = 0;
async function call() {
  while (next < keys) {
    const key = next++;
    const headers = { "berth-identity": `cart/${String(key).padStart(36, "0")}`, "berth-epoch": "1" };
    await carts.update(headers, (cart) => { cart.items.push(key); });
  }
}
await Promise.all(Array.from({ length: CALLERS }, call));
console.log(Math.ceil((liveBytes() - before) / 2 ** 20));
