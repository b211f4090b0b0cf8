// The actions and variants for the option groupCommit. groups.py has the same names.
import { AsyncLocalStorage } from "node:async_hooks";
import { State } from "berth-state";

/** @import { Order } from "./actions.js" */
/** @import { Variant } from "./subject.js" */

/** @type {AsyncLocalStorage<string>} */
const tenant = new AsyncLocalStorage();

/** @type {(state: any, headers: object, identity: string, item: unknown) => Promise<unknown>} */
const add = (state, headers, identity, item) =>
  state.update({ ...headers, "berth-identity": identity }, (/** @type {any} */ cart) => { cart.items.push(item); });

/** @param {any} error */
const describe = (error) => `${error.name}: ${error.message}${error.mayBeStored ? " [may be stored]" : ""}`;

/** @type {Record<string, (order: Order) => unknown>} */
export const actions = {
  /** Each call has its identity as its tenant. Returns the error of each call, or "". */
  addToAll: ({ state, headers, arg }) => Promise.all(arg.identities.map((/** @type {string} */ identity) =>
    tenant.run(identity, () => add(state, headers, identity, arg.item)).then(() => "", describe))),

  /** Opens a State for the argument's kind, and adds to it, all in a tenant's context. */
  openAsTenant: ({ pool, initial, options, headers, arg: kind }) => tenant.run(kind, async () => {
    await add(await State.open(pool, kind, initial, options), headers, `${kind}/1`, "a");
  }),
};

/** @type {Record<string, Variant>} */
export const variants = {
  /** The pool prepares each connection for the caller's tenant, as it might with search_path or a role. */
  tenants({ pool }) {
    const connect = pool.connect.bind(pool);
    pool.connect = async () => {
      const name = tenant.getStore() ?? "";
      const client = await connect();
      await client.query("SELECT set_config('app.tenant', $1, false)", [name]);
      return client;
    };
  },
};
