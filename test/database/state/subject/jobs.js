// The actions and variants for jobs, messages, key and watch. jobs.py has the same names.
//
// A row writes each change as a script: a list of steps, each with its arguments. It also plays the
// job "work", which waits until the row ends it, even after its abort.
import { EventEmitter, on, once } from "node:events";
import { RetryAfter, StateError } from "berth-state";
import * as testing from "berth-state/testing";
import * as deadlines from "./deadlines.js";

/** @import { Order } from "./actions.js" */
/** @import { Variant } from "./subject.js" */
/** @typedef {[string, ...any[]][]} Script */

/** @type {(levels: number) => unknown} */
const nested = (levels) => Array.from({ length: levels }).reduce((inner) => [inner], 0);

/** @type {Record<string, (context: { cart: any, key: any, notes: any }, ...args: any[]) => void>} times are in Unix seconds */
const steps = {
  add: ({ cart }, item) => cart.items.push(item),
  setDeadline: ({ cart }, at) => { cart.at = at; },
  schedule: ({ key }, name, options) => key.schedule(name, typeof options.at === "number" ? { ...options, at: options.at * 1000 } : options),
  scheduleBare: ({ key }, name) => key.schedule(name),
  scheduleAtDate: ({ key }, at) => key.schedule("work", { at: new Date(at * 1000) }),
  scheduleSet: ({ key }, id) => key.schedule("work", { id, args: new Set() }),
  scheduleLarge: ({ key }, length) => key.schedule("work", { args: "x".repeat(length) }),
  scheduleAndModify({ key }) {
    const args = ["kept"];
    key.schedule("work", { args });
    args.push("lost");
  },
  cancel: ({ key }, id) => key.cancel(id),
  send: ({ key }, kind, receiver, name, args) => key.send(kind, receiver, name, args),
  sendSet: ({ key }) => key.send("wallet", "1", "do", new Set()),
  sendLarge: ({ key }, length) => key.send("wallet", "1", "do", "x".repeat(length)),
  addNested: ({ cart }, levels) => cart.items.push(nested(levels)),
  scheduleNested: ({ key }, levels) => key.schedule("work", { args: nested(levels) }),
  sendNested: ({ key }, levels) => key.send("wallet", "1", "do", nested(levels)),
  removeField: ({ cart }, name) => delete cart[name],
  clear: ({ cart }) => { cart.items = []; },
  delete: ({ key }) => key.delete(),
  keepToken: ({ cart, key }) => cart.items.push(key.scheduleWithToken("work", { id: "a" })),
  retryAfter(_, seconds) { throw new RetryAfter(seconds * 1000, { cause: new Error("status 429") }); },
  keepKey: ({ key, notes }) => { notes.key = key; },
  throw() { throw new Error("sold out"); },
  throwStateError() { throw new StateError("another key has moved"); },
  catch(context, step) {
    try {
      runStep(context, step);
    } catch {
      context.cart.items.push("caught");
    }
  },
};

/** @type {(context: any, step: Script[number]) => void} */
const runStep = (context, [name, ...args]) => steps[name](context, ...args);

/** @type {(notes: any, script: Script) => (cart: any, key: any) => void} */
const changeOf = (notes, script) => (cart, key) => {
  for (const step of script) runStep({ cart, key, notes }, step);
};

/** Attempts has the calls of one State's job "work". */
class Attempts {
  /** @type {{ job: any, end: (script: Script | null) => void }[]} */
  all = [];
  #events = new EventEmitter();
  #begun = on(this.#events, "begun");

  /** @type {(job: any) => Promise<Script | null>} */
  begin = (job) => new Promise((end) => {
    this.all.push({ job, end });
    this.#events.emit("begun", job);
  });

  /** Returns what the next attempt has got. */
  async next() {
    const { value: [job] = [] } = await this.#begun.next();
    const { key, value, args, token, attempt } = job;
    return { key, value, args, token, attempt };
  }
}

/** @type {Variant} */
function withJobs({ notes, options }) {
  notes.attempts = new Attempts();
  options.jobs = {
    async work(/** @type {any} */ job) {
      const script = await notes.attempts.begin(job);
      if (script?.[0]?.[0] === "inHandler") runStep({}, script[0][1]);
      return script ? changeOf(notes, script) : undefined;
    },
    do: async (/** @type {any} */ job) => changeOf(notes, job.args),
  };
  options.messages = {
    do: (/** @type {any} */ cart, /** @type {any} */ key, /** @type {any} */ { args }) => changeOf(notes, args)(cart, key),
    sign: (/** @type {any} */ cart, /** @type {any} */ _, /** @type {any} */ { from }) => { cart.items.push(from.kind, from.key); },
  };
}

/** @type {(modify: Variant) => Variant} */
const withJobsAnd = (modify) => (session, target) => {
  withJobs(session, target);
  return modify(session, target);
};

/** @type {any} that of all States of the variant "jobs-in-memory" */
const store = testing.memory();

/** @type {(timeout: number) => Variant} adds the job "hang", which ends only with its abort */
const withPolicy = (timeout) => withJobsAnd(({ notes, options }) => {
  let hanging = 0;
  options.jobs.hang = {
    timeout,
    maxRunning: 1,
    async run(/** @type {any} */ job) {
      notes.mostHanging = Math.max(notes.mostHanging ?? 0, ++hanging);
      await once(job.signal, "abort");
      hanging--;
    },
  };
});

/** @type {Record<string, Variant>} */
export const variants = {
  jobs: withJobs,
  "jobs-empty": ({ options }) => { options.jobs = {}; },
  "jobs-only-messages": withJobsAnd(({ options }) => { delete options.jobs; }),
  "jobs-no-function": ({ options }) => { options.jobs = { work: "work" }; },
  "jobs-in-memory": withJobsAnd((session) => { session.pool = store; }),
  "jobs-policy": withPolicy(50),
  "jobs-policy-never": withPolicy(Infinity),
  "jobs-policy-invalid": withPolicy(0),
  "jobs-policy-in-memory"(session, target) {
    session.pool = store;
    return withPolicy(50)(session, target);
  },
  "jobs-and-deadline": withJobsAnd(deadlines.variants.deadline),
  "jobs-and-step": withJobsAnd(({ notes, options }) => {
    options.migrate = [changeOf(notes, [["add", "step"], ["schedule", "work", { id: "of-step" }]])];
  }),
};

/** @type {Record<string, (order: Order) => unknown>} */
export const actions = {
  change: ({ state, headers, notes, arg }) => state.update(headers, changeOf(notes, arg)),
  chainSchedules: ({ state, headers }) => state.update(
    headers,
    (/** @type {any} */ _, /** @type {any} */ key) => key.schedule("work") || (key.schedule("work") ?? key.schedule("work")),
  ),
  useKeptKey: ({ notes, arg }) => runStep({ key: notes.key }, arg),
  async listJobs({ state }) {
    const entries = [];
    for await (const { key, value, jobs } of state.list()) {
      const fields = jobs.map((/** @type {any} */ job) => [job.name, job.id, job.to, Number(job.at) / 1000, job.attempts, job.error]);
      entries.push([key, value, fields]);
    }
    return entries;
  },

  awaitAttempt: ({ notes }) => notes.attempts.next(),
  countAttempts: ({ notes }) => notes.attempts.all.length,
  endAttempt: ({ notes, arg }) => notes.attempts.all[arg.index].end(arg.script),
  updateInAttempt: ({ notes, arg }) => notes.attempts.all[arg.index].job.update(changeOf(notes, arg.script)),
  modifyValueOfAttempt: ({ notes, arg }) => { Reflect.set(notes.attempts.all[arg.index].job.value.items, 0, "lost"); },
  spanOfAttempt: ({ notes, arg }) => notes.attempts.all[arg.index].job.traceparent,
  mostHanging: ({ notes }) => notes.mostHanging,
  isAborted: ({ notes, arg }) => notes.attempts.all[arg.index].job.signal.aborted,
  async awaitAbort({ notes, arg }) {
    const { signal } = notes.attempts.all[arg.index].job;
    if (!signal.aborted) await once(signal, "abort");
  },

  startWatch({ state, headers, notes, arg }) {
    const controller = new AbortController();
    notes[`watch ${arg}`] = { controller, values: state.watch(headers, { signal: controller.signal })[Symbol.asyncIterator]() };
  },
  /** Returns null once the watch has ended. */
  nextValue: async ({ notes, arg }) => (await notes[`watch ${arg}`].values.next()).value ?? null,
  abortWatch: ({ notes, arg }) => notes[`watch ${arg}`].controller.abort(),

  runJobs: () => testing.runJobs(store).then(() => {}),
  /** Replaces the clock of the whole process. */
  setClock: ({ arg }) => { Date.now = () => arg * 1000; },
};
