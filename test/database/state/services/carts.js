// Usage: DATABASE_URL=postgres://... node carts.js PORT
import express from "express";
import pg from "pg";
import { State } from "berth-state";

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
const carts = await State.open(pool, "cart", { items: /** @type {string[]} */ ([]) });
const app = express().use(express.text({ type: "*/*" }));

app.get("/carts/:key", async (req, res) => res.json(await carts.get(req.headers)));
app.post("/carts/:key", async (req, res) => {
  res.json(await carts.update(req.headers, (cart) => { cart.items.push(req.body); }));
});
app.listen(Number(process.argv[2]), "127.0.0.1");
