// The running example of the manual. ../README.md lists its routes and variables.
import express from "express";
import pg from "pg";
import { adminOnly, cartUserOnly, orderUserOnly } from "./auth.js";
import { openCarts, showCart } from "./cart.js";
import { streamOrder } from "./events.js";
import { respondToError } from "./http.js";
import { openOrders, showOrder } from "./order.js";
import { startPayment } from "./payment.js";
import { openProducts, setProduct, showProduct } from "./product.js";
import { httpProvider } from "./provider.js";
import { addItem } from "./retries.js";
import { placeOrder } from "./saga.js";
import { showTotal } from "./total.js";

/** @param {string} name */
function setting(name) {
  const value = process.env[name];
  if (!value) throw new Error(`set ${name}`);
  return value;
}

const secret = setting("SHOP_SECRET");
const pool = new pg.Pool({ connectionString: setting("DATABASE_URL") });
const carts = await openCarts(pool);
const orders = await openOrders(pool, httpProvider(setting("PROVIDER_URL")));
const products = await openProducts(pool);

const app = express();
app.use("/carts/:key", cartUserOnly(secret));
app.use("/orders/:key", orderUserOnly(secret));
app.put("/products/:key", adminOnly(secret));
app.use(express.json({ limit: "8kb" }));

app.get("/carts/:key", showCart(carts));
app.post("/carts/:key/items", addItem(carts));
app.get("/carts/:key/total", showTotal(carts, setting("AGENT_URL")));

app.get("/orders/:key", showOrder(orders));
app.put("/orders/:key", placeOrder(orders));
app.post("/orders/:key/payment", startPayment(orders));
app.get("/orders/:key/events", streamOrder(orders));

app.get("/products/:key", showProduct(products));
app.put("/products/:key", setProduct(products));

app.use(respondToError);
app.listen(Number(setting("PORT")), "127.0.0.1");
