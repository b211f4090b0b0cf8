// Usage: node timers.js plain|deadline berth PORT URL
//
// A write adds one to the count of a cart, and postpones its expiry. With `plain`, the State has no
// options, so nothing expires. timers.py is the same service in FastAPI.
import express from "express";
import pg from "pg";
import { State } from "berth-state";

/** @typedef {{ count: number, expires: number | null }} Cart */

const [mode, , port, connectionString] = process.argv.slice(2);
const pool = new pg.Pool({ connectionString, max: 16, idleTimeoutMillis: 0 });
const initial = { count: 0, expires: null, items: Array.from({ length: 5 }, (_, n) => ({ name: `item-${n}`, quantity: 1 })) };

/** @type {State<Cart>} */
const carts = await State.open(pool, `express-${mode}`, /** @type {Cart} */ (initial), mode === "plain" ? {} : {
  deadline: (cart) => cart.expires,
  onDeadline: (headers) => carts.delete(headers),
});

const app = express().set("etag", false);
app.get("/carts/:key", async (req, res) => res.json(await carts.get(req.headers)));
app.post("/carts/:key", async (req, res) => {
  res.json(await carts.update(req.headers, (cart) => {
    cart.count += 1;
    cart.expires = 1000 * Number(req.headers["expires-at"]) || Date.now() + 3_600_000;
  }));
});
const server = app.listen(Number(port), "127.0.0.1");
server.keepAliveTimeout = 0; // the callers do not retry on a connection that the server has just closed
