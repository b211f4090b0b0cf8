// Usage: node counters.js TUNING PORT URL [CERT KEY]
//
// The counters of make bench-jobs, with graphile-worker in the server's process. A request adds one to
// a count, and enqueues a job in the same statement. The job adds one to another column of that row.
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import express from "express";
import { Logger, run } from "graphile-worker";
import pg from "pg";

const [tuning, port, connectionString, cert, key] = process.argv.slice(2);

/** @type {Record<string, GraphileConfig.WorkerOptions>} */
const tunings = {
  // The settings of the figures on the manual's page about performance.
  eager: { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 },
  // The delays that the manual recommends against load on the database.
  batching: { localQueue: { size: 500, refetchDelay: { durationMs: 100, threshold: 100 } }, completeJobBatchDelay: 250, failJobBatchDelay: 250 },
};

const pool = new pg.Pool({ connectionString, max: 16, idleTimeoutMillis: 0 });

const FINISH = "UPDATE counters SET done = done + 1 WHERE key = $1";
const COUNT_AND_ENQUEUE = `WITH counted AS (
    INSERT INTO counters VALUES ($1, 1, 0) ON CONFLICT (key) DO UPDATE SET count = counters.count + 1 RETURNING key
  )
  SELECT (graphile_worker.add_job('finish', json_build_object('key', key))).id FROM counted`;

await run({
  preset: { worker: { connectionString, concurrentJobs: 24, maxPoolSize: 25, ...tunings[tuning] } },
  logger: new Logger(() => (level, message) => { if (level === "error") console.error(message); }),
  taskList: {
    async finish(/** @type {any} */ payload, { withPgClient }) {
      await withPgClient((db) => db.query({ name: "finish", text: FINISH, values: [payload.key] }));
    },
  },
});

const app = express().set("etag", false);
app.post("/counters/:key", async (req, res) => {
  await pool.query({ name: "count", text: COUNT_AND_ENQUEUE, values: [req.params.key] });
  res.json(Date.now() * 1000);
});
const server = cert ? https.createServer({ cert: readFileSync(cert), key: readFileSync(key) }, app) : http.createServer(app);
server.keepAliveTimeout = 0; // the callers do not retry on a connection that the server has just closed
server.listen(Number(port), "127.0.0.1");
