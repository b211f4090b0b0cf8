// The actions and variants for migrate, for the fields of the initial value, and for list. shapes.py has the same names.
import { randomUUID } from "node:crypto";

/** @import { Order } from "./actions.js" */
/** @import { Variant } from "./subject.js" */
/** @typedef {(cart: any) => any} Step */

/** @type {(migrate: Step | Step[]) => Variant} */
const migrating = (migrate) => ({ options }) => { options.migrate = migrate; };

/** @type {(item: unknown) => Step} */
const appends = (item) => (cart) => { cart.items.push(item); };

/** @type {Step} */
const addLink = (cart) => { cart.link ??= randomUUID(); };

/** @type {Step} */
const addColors = (cart) => { for (const item of cart.items) item.color ??= "red"; };

/** @type {Step} */
const renameGoods = (cart) => {
  if (!cart.goods) return;
  cart.items = cart.goods;
  delete cart.goods;
};

/** @type {Record<string, Variant>} */
export const variants = {
  "one-step": migrating([appends("first")]),
  "two-steps": migrating([appends("first"), appends("second")]),
  "step-adds-link": migrating([addLink]),
  "step-renames": migrating([(cart) => { if (!cart.items) renameGoods(cart); }]),
  "step-reducer": migrating([appends("first"), (cart) => ({ ...cart, limit: 10 })]),
  "step-set": migrating([appends(new Set())]),
  "function-adds-link": migrating(addLink),
  "function-adds-colors": migrating(addColors),
  "function-appends": migrating(appends("again")),
  "function-renames": migrating(renameGoods),
  "function-scales": migrating((cart) => { cart.items[0] *= 100; }),
  "with-limit": (session) => { session.initial = { items: [], limit: 100, coupon: "new" }; },
};

/** @type {Record<string, (order: Order) => unknown>} */
export const actions = {
  removeField: ({ state, headers }) => state.update(headers, (/** @type {any} */ cart) => { delete cart.items; }),
  shorten: ({ state, headers }) => state.update(headers, (/** @type {any} */ cart) => { cart.items.shift(); }),
  async list({ state }) {
    const entries = [];
    for await (const { key, value } of state.list()) entries.push([key, value]);
    return entries;
  },
};
