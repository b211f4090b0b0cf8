// The actions and variants for the option groupCommit. groups.py has the same names.
import { AsyncLocalStorage } from "node:async_hooks";

/** @import { Order } from "./actions.js" */
/** @import { Variant } from "./subject.js" */

/** @type {AsyncLocalStorage<string>} */
const tenant = new AsyncLocalStorage();
const SET_TENANT = "SELECT set_config('app.tenant', $1, false)";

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
};

/**
 * Prepares a connection for the caller's tenant, as a pool might with search_path or a role.
 *
 * @param {() => Promise<any>} connect
 */
async function connectAsTenant(connect) {
  const name = tenant.getStore() ?? "";
  const client = await connect();
  await client.query(SET_TENANT, [name]);
  return client;
}

/** @type {Record<string, Variant>} */
export const variants = {
  tenants({ pool }) {
    const connect = pool.connect.bind(pool);
    pool.connect = () => connectAsTenant(connect);
  },
  "tenants-in-wrapper"(session) {
    const { pool } = session;
    const connect = () => connectAsTenant(() => pool.connect());
    session.pool = new Proxy(pool, { get: (_, name) => (name === "connect" ? connect : pool[name]) });
  },
  "tenants-in-query"({ pool }) {
    pool.on("connect", (/** @type {any} */ client) => {
      const query = client.query.bind(client);
      client.query = async (/** @type {object} */ statement) => {
        await query(SET_TENANT, [tenant.getStore() ?? ""]);
        return query(statement);
      };
    });
  },
  /** Patches pg itself, as a tracer does. */
  "tenants-in-driver"({ pool }) {
    const prototype = Object.getPrototypeOf(Object.getPrototypeOf(pool));
    const { connect } = prototype;
    prototype.connect = function () {
      return this === pool ? connectAsTenant(connect.bind(pool)) : connect.call(this);
    };
  },
  "connection-for-each-call": ({ pool }) => { pool.options.maxUses = 1; },
  "acquire-listener": ({ pool }) => { pool.on("acquire", () => {}); },
};
