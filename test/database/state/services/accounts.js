// Usage: DATABASE_URL=postgres://... [ROLLED_BACK=1] node accounts.js PORT
//
// Accounts that log their jobs and messages. jobs_ledger_linux_test.go describes the orders and the log.
// accounts_orders.py and accounts/main.go are the same service, and share its rows.
import { setTimeout as sleep } from "node:timers/promises";
import express from "express";
import pg from "pg";
import { State } from "berth-state";

/**
 * @typedef {{ log: string[] }} Account
 * @typedef {{ id: string, to: string, delayMs: number, workMs: number, cancels: boolean }} Order
 * @import { Key, Options } from "berth-state"
 */

const isRolledBack = Boolean(process.env.ROLLED_BACK);
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });

/** @type {(account: Account, key: Key, to: string, id: string) => void} */
function send(account, key, to, id) {
  account.log.push(`sent ${id} ${to}`);
  key.send("account", to, "credit", id);
}

/** @type {Options<Account>} */
const handlers = {
  jobs: {
    async work(job) {
      const { id, to, workMs } = /** @type {Order} */ (job.args);
      await sleep(workMs); // it ignores the signal, so only the library keeps its result out
      return (account, key) => {
        account.log.push(`done ${id} node`);
        send(account, key, to, `${id}-result`);
      };
    },
  },
  messages: {
    credit(account, _, { args, from }) { account.log.push(`received ${args} ${from.key}`); },
  },
};
const accounts = await State.open(pool, "account", /** @type {Account} */ ({ log: [] }), { groupCommit: true, ...(isRolledBack ? { jobs: {} } : handlers) });

/** @type {(account: Account, key: Key, order: Order) => void} */
function apply(account, key, order) {
  const { id } = order;
  if (order.cancels) {
    account.log.push(`canceled ${id}`);
    key.cancel(id);
    return;
  }
  send(account, key, order.to, id);
  if (isRolledBack) return;
  account.log.push(`scheduled ${id}`);
  key.schedule("work", { id, at: Date.now() + order.delayMs, args: order });
}

express()
  .post("/accounts/:key", express.json({ type: "*/*" }), async (req, res) => {
    res.json(await accounts.update(req.headers, (account, key) => { apply(account, key, req.body); }));
  })
  .listen(Number(process.argv[2]), "127.0.0.1");
