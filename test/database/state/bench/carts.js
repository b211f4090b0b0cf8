// Usage: node carts.js berth|hints|row-lock PORT URL
//
// A write adds one to the count of a cart. carts.py is the same service in FastAPI.
import express from "express";
import pg from "pg";
import { State } from "berth-state";

const [storage, port, connectionString] = process.argv.slice(2);
const pool = new pg.Pool({ connectionString, max: 16, idleTimeoutMillis: 0 });
const initial = { count: 0, items: Array.from({ length: 5 }, (_, n) => ({ name: `item-${n}`, quantity: 1 })) };
const app = express().set("etag", false);

if (storage !== "row-lock") {
  const carts = await State.open(pool, `express-${storage}`, initial);
  app.get("/carts/:key", async (req, res) => res.json(await carts.get(req.headers)));
  app.post("/carts/:key", async (req, res) => res.json(await carts.update(req.headers, (cart) => { cart.count += 1; })));
} else {
  app.get("/carts/:key", async (req, res) => res.json(await read(req.params.key)));
  app.post("/carts/:key", async (req, res) => res.json(await lockAndWrite(req.params.key)));
}
const server = app.listen(Number(port), "127.0.0.1");
server.keepAliveTimeout = 0; // the callers do not retry on a connection that the server has just closed

/** @param {string} key */
async function read(key) {
  const { rows } = await pool.query("SELECT value FROM documents WHERE identity = $1", [key]);
  return rows[0] ? JSON.parse(rows[0].value) : initial;
}

/** @param {string} key */
async function lockAndWrite(key) {
  const db = await pool.connect();
  try {
    await db.query("BEGIN");
    const cart = JSON.parse(await lock(db, key));
    cart.count += 1;
    await db.query("UPDATE documents SET value = $2 WHERE identity = $1", [key, JSON.stringify(cart)]);
    await db.query("COMMIT");
    db.release();
    return cart;
  } catch (error) {
    db.release(true);
    throw error;
  }
}

/**
 * @param {pg.PoolClient} db
 * @param {string} key
 * @returns {Promise<string>}
 */
async function lock(db, key) {
  for (;;) {
    const { rows } = await db.query("SELECT value FROM documents WHERE identity = $1 FOR UPDATE", [key]);
    if (rows[0]) return rows[0].value;
    const text = JSON.stringify(initial);
    const { rowCount } = await db.query("INSERT INTO documents VALUES ($1, $2) ON CONFLICT DO NOTHING", [key, text]);
    if (rowCount === 1) return text;
  }
}
