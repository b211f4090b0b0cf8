// The smallest complete service: it keeps a cart for each key in PostgreSQL.
import express from "express";
import pg from "pg";
import { State } from "berth-state";

/** @type {{ items: string[] }} */
const emptyCart = { items: [] };

class Duplicate extends Error {}

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
const carts = await State.open(pool, "cart", emptyCart);
const app = express();

app.get("/carts/:key", async (req, res) => {
  res.json(await carts.get(req.headers));
});

app.post("/carts/:key/items/:product", async (req, res) => {
  const { product } = req.params;
  try {
    const updated = await carts.update(req.headers, (cart) => {
      if (cart.items.includes(product)) throw new Duplicate();
      cart.items.push(product);
    });
    res.json(updated);
  } catch (error) {
    if (!(error instanceof Duplicate)) throw error; // Express responds with status 500
    res.status(409).type("text").send("the cart already contains this product");
  }
});

app.listen(Number(process.env.PORT), "127.0.0.1");
