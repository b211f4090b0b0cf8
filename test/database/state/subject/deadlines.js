// The actions and variants for the options deadline and onDeadline. deadlines.py has the same names.
//
// A row plays the part of onDeadline: the callback waits until the row ends it, and meanwhile the row
// makes calls with the callback's headers.
import { EventEmitter, on } from "node:events";
import { State } from "berth-state";
import { headersFor, memory } from "berth-state/testing";

/** @import { Order } from "./actions.js" */
/** @import { Variant } from "./subject.js" */
/** @typedef {{ items: string[], at: any, form?: string, expires?: number }} Cart `at` is in Unix seconds */

let ticks = 0;

/** @type {Record<string, (seconds: any) => unknown>} the ways in which a cart can state its deadline */
const forms = {
  number: (seconds) => seconds * 1000,
  date: (seconds) => new Date(seconds * 1000),
  storedDate: (seconds) => new Date(seconds * 1000).toJSON(),
  unchanged: (value) => value,
  clock: (seconds) => seconds * 1000 + ticks++, // differs in each call, as Date.now() does
  unreadable: () => { throw new Error("unreadable cart"); },
};

/** @param {Cart} cart */
const deadline = (cart) => (cart.at === null ? null : forms[cart.form ?? "number"](cart.at));

/** Callbacks has the calls of one State's onDeadline. */
class Callbacks {
  /** @type {{ headers: any, signal: AbortSignal, end: (error: string | null) => void }[]} */
  all = [];
  #events = new EventEmitter();
  #begun = on(this.#events, "begun");

  /** @type {(headers: any, cart: Cart, turn: { signal: AbortSignal }) => Promise<void>} */
  onDeadline = (headers, cart, { signal }) => new Promise((resolve, reject) => {
    this.all.push({ headers, signal, end: (error) => (error ? reject(new Error(error)) : resolve()) });
    this.#events.emit("begun", cart);
  });

  /** Returns the value that the next callback has got. */
  async next() {
    const { value: [cart] = [] } = await this.#begun.next();
    return cart;
  }
}

/** @type {Variant} */
function withDeadline(session) {
  const callbacks = (session.notes.callbacks = new Callbacks());
  session.initial = { items: [], at: null };
  Object.assign(session.options, { deadline, onDeadline: callbacks.onDeadline });
}

/** @type {Record<string, Variant>} */
export const variants = {
  deadline: withDeadline,
  "deadline-migrated": (session, target) => {
    withDeadline(session, target);
    session.options.migrate = [(/** @type {Cart} */ cart) => {
      if (cart.expires) cart.at = cart.expires;
      delete cart.expires;
    }];
  },
  "deadline-in-memory": (session, target) => {
    withDeadline(session, target);
    session.pool = memory();
  },
  "deadline-initial": (session, target) => {
    withDeadline(session, target);
    session.initial.at = Date.now() / 1000;
  },
  "deadline-only": (session, target) => {
    withDeadline(session, target);
    delete session.options.onDeadline;
  },
  "deadline-callback-only": (session, target) => {
    withDeadline(session, target);
    delete session.options.deadline;
  },
};

/** @type {Record<string, (order: Order) => unknown>} */
export const actions = {
  alarm: ({ headers }) => State.alarm(headers),
  /** Sets the fields of the argument, but appends its items. */
  merge: ({ state, headers, arg }) => state.update(headers, (/** @type {Cart} */ cart) => {
    Object.assign(cart, arg, { items: [...cart.items, ...arg.items] });
  }),

  awaitCallback: ({ notes }) => notes.callbacks.next(),
  countCallbacks: ({ notes }) => notes.callbacks.all.length,
  isStopped: ({ notes, arg }) => notes.callbacks.all[arg].signal.aborted,
  endCallback: ({ notes, arg }) => notes.callbacks.all[arg.index].end(arg.error),
  inCallback({ state, notes, arg, ...order }) {
    const own = notes.callbacks.all[arg.index].headers;
    const headers = arg.copiesHeaders ? new Headers(own) : own;
    return arg.change ? actions.merge({ ...order, state, notes, headers, arg: arg.change }) : state.delete(headers);
  },

  /** Replaces the clock of the whole process. Returns the response and the items before and at the deadline. */
  async expireInMemory({ arg: start }) {
    Date.now = () => start * 1000;
    const headers = headersFor("memo/1");
    /** @type {State<Cart>} */
    const carts = await State.open(memory(), "memo", /** @type {Cart} */ ({ items: [], at: null }), {
      deadline: (cart) => cart.at && cart.at * 1000,
      onDeadline: (own) => carts.delete(own),
    });
    await carts.update(headers, (cart) => { Object.assign(cart, { items: ["a"], at: start + 60 }); });
    const seen = [];
    for (const seconds of [59, 60]) {
      Date.now = () => (start + seconds) * 1000;
      seen.push(await State.alarm(headers), (await carts.get(headers)).items);
    }
    return seen;
  },
};
