// Usage: DATABASE_URL=postgres://... LIFETIME_MS=3600000 node expiry.js PORT
//
// Carts that expire, and reminders that repeat. The side effects go into files, for the tests.
import { appendFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import express from "express";
import pg from "pg";
import { State } from "berth-state";

const lifetimeMs = Number(process.env.LIFETIME_MS);
const periodMs = lifetimeMs;
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
const app = express().use(express.text({ type: "*/*" }));

const carts = await State.open(pool, "cart", /** @type {Cart} */ ({ items: [], expires: null, outbox: [], expired: null }), {
  deadline: (cart) => cart.expired ?? cart.expires, // Unix milliseconds, a Date, or null
  async onDeadline(headers, _, { signal }) {
    const { outbox, expired, expires } = await carts.update(headers, (cart) => {
      if (cart.expired === null) Object.assign(cart, { outbox: cart.items, expired: cart.expires, items: [], expires: null });
    });
    await releaseStock(outbox, { idempotencyKey: `${headers["berth-identity"]} ${expired}`, signal });
    if (expires === null) await carts.delete(headers);
    else await carts.update(headers, (cart) => { Object.assign(cart, { outbox: [], expired: null }); });
  },
});

app.post("/carts/:key", async (req, res) => {
  res.json(await carts.update(req.headers, (cart) => {
    cart.items.push(req.body);
    cart.expires = Date.now() + lifetimeMs;
  }));
});

const reminders = await State.open(pool, "reminder", /** @type {Reminder} */ ({ to: "", next: null }), {
  deadline: (reminder) => reminder.next,
  async onDeadline(headers, { to, next }) {
    await sendMail(to, { idempotencyKey: `${headers["berth-identity"]} ${next}` });
    await reminders.update(headers, (reminder) => { reminder.next = Date.now() + periodMs; });
  },
});

app.post("/admin/sweep", async (req, res) => res.json(await carts.sweep()));

app.get("/carts/:key", async (req, res) => res.json(await carts.get(req.headers)));
app.put("/reminders/:key", async (req, res) => {
  res.json(await reminders.update(req.headers, (reminder) => { Object.assign(reminder, { to: req.body, next: Date.now() }); }));
});
app.listen(Number(process.argv[2]), "127.0.0.1");

/**
 * @typedef {{ items: string[], expires: number | null, outbox: string[], expired: number | null }} Cart
 * @typedef {{ to: string, next: number | null }} Reminder
 */

/**
 * @param {string[]} items
 * @param {{ idempotencyKey: string, signal: AbortSignal }} options
 */
async function releaseStock(items, { signal }) {
  await appendFile("released.jsonl", `${JSON.stringify({ items, time: Date.now() })}\n`);
  await sleep(100, undefined, { signal }); // as another service would take, so that requests arrive meanwhile
}

/**
 * @param {string} to
 * @param {{ idempotencyKey: string }} options
 */
async function sendMail(to, { idempotencyKey }) {
  await appendFile("mails.txt", `${to} ${idempotencyKey}\n`);
}
