// Usage: node counters.js PORT URL
//
// A request adds one to a count. Its job or its message adds one to `done`. jobs_linux_test.go describes
// the query. counters.py and counters/main.go are the same service.
import express from "express";
import pg from "pg";
import { State } from "berth-state";

const WAITING_JOBS = 1000;
const DAY_MS = 86_400_000;

const [port, connectionString] = process.argv.slice(2);
const pool = new pg.Pool({ connectionString, max: 16, idleTimeoutMillis: 0 });
const microseconds = () => Math.round((performance.timeOrigin + performance.now()) * 1000);

/** @param {{ done: number }} counter */
const finish = (counter) => { counter.done += 1; };

const counters = await State.open(pool, "counter", { count: 0, done: 0 }, {
  jobs: {
    async finish({ args }) {
      if (args) console.log(`started ${args} ${microseconds()}`);
      return finish;
    },
  },
  messages: { finish },
});

const app = express().set("etag", false);
app.post("/counters/:key", async (req, res) => {
  const { work, to, n, sample } = /** @type {Record<string, string>} */ (req.query);
  await counters.update(req.headers, (counter, key) => {
    counter.count += 1;
    if (work === "job") key.schedule("finish", { args: sample ?? "" });
    if (work === "message") key.send("counter", to, "finish", "");
    if (work === "fan-out") {
      for (let i = 0; i < Number(n); i++) key.send("counter", `${to}${i}`, "finish", "");
    }
    if (work === "waiting") {
      for (let i = 0; i < WAITING_JOBS; i++) key.schedule("finish", { id: String(i), at: Date.now() + DAY_MS, args: "" });
    }
  });
  res.json(microseconds());
});
const server = app.listen(Number(port), "127.0.0.1");
server.keepAliveTimeout = 0; // the callers do not retry on a connection that the server has just closed
