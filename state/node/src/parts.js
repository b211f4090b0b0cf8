// Builds the objects that a State consists of, and connects them to each other, the table and the agent.

/** @import { Parts as JobParts } from "./jobs.js" */
/** @import { parseOptions } from "./options.js" */
import { Agent, findAgent } from "./agent.js";
import { serveAgent, serveChecks } from "./agent_calls.js";
import { Alarm } from "./alarm.js";
import { Changes } from "./change.js";
import { Copies } from "./copies.js";
import { Database, driverOf } from "./database.js";
import { GroupedDatabase } from "./groups.js";
import { History } from "./history.js";
import { Jobs } from "./jobs.js";
import { Keys } from "./keys.js";
import { MemoryStore } from "./memory.js";
import { Messages } from "./messages.js";
import { OwnTable } from "./own_table.js";
import { register } from "./registry.js";
import { Reports } from "./reports.js";
import { Shape } from "./shape.js";
import { serveSweep } from "./sweep.js";
import { Table } from "./table.js";
import { DeadlineLock } from "./deadline_lock.js";
import { Watches } from "./watches.js";

/**
 * @typedef {ReturnType<typeof parseOptions>} Options
 * @typedef {Awaited<ReturnType<typeof openParts>>} Parts
 */

/**
 * @param {object} pool
 * @param {string} kind
 * @param {string} initial as JSON
 * @param {Options} options
 */
export async function openParts(pool, kind, initial, options) {
  const parts = buildParts(pool, kind, initial, options);
  const { database, table, own, shape, agent, deadlineLock, jobs, messages, reports, isInMemory } = parts;

  await table.ensure();
  if (database instanceof GroupedDatabase) await database.inspect();
  if (!isInMemory) await own.identify();
  const tableId = own.id;
  const hasDeadline = deadlineLock !== undefined;
  const removeFromRegistry = register({ pool, table: options.table, tableId, kind, deadlineLock, hasAlarms: hasDeadline || options.hasJobs });

  const runnables = pool instanceof MemoryStore && options.hasJobs ? pool.runnables : undefined;
  if (jobs && messages && reports) runnables?.set(kind, { table, jobs, messages, reports, policies: options.policies });

  const ofJobs = options.hasJobs && { hasJobs: true, jobs: [...options.jobs.keys()], policies: Object.fromEntries(options.policies) };
  const { schema: steps, stepNames } = shape;
  const hello = { table: options.table, tableId, steps, stepNames, hasDeadline, canSweep: true, watchesDatabase: true, ...ofJobs };
  agent.open(hello, (call, signal) => serveChecks(parts, call) ?? serveSweep(parts, call) ?? serveAgent(parts, agent.ownerIn(call), call, signal));

  function unregister() {
    removeFromRegistry();
    runnables?.delete(kind);
  }
  return { ...parts, unregister };
}

/**
 * @param {object} pool
 * @param {string} kind
 * @param {string} initial
 * @param {Options} options
 */
function buildParts(pool, kind, initial, options) {
  const { deadline, onDeadline, hasJobs } = options;
  const jobNames = hasJobs ? new Set(options.jobs.keys()) : undefined;
  const shape = new Shape(initial, options.migrate, jobNames);
  const changes = new Changes(initial, shape.fields, jobNames);
  const database = databaseOf(pool, options.table, options.groupCommit, shape);

  const isInMemory = pool instanceof MemoryStore;
  const copies = new Copies();
  const agent = new Agent(isInMemory ? undefined : findAgent(), kind, copies);
  const own = new OwnTable(database, agent.exists);
  const history = new History(own, agent, copies);
  const table = new Table(database, shape, own, history);
  const alarm = deadline && new Alarm(deadline, initial, agent);
  const reports = hasJobs ? new Reports(agent, history) : undefined;
  const watches = new Watches(agent);
  const keys = new Keys({ table, alarm, agent, copies, reports, watches });
  const deadlineLock = alarm && onDeadline && new DeadlineLock(keys, alarm, (headers, text, signal) => onDeadline(headers, JSON.parse(text ?? initial), { signal }));

  /** @type {JobParts["store"]} */
  const store = (owner, edit) => (deadlineLock ? deadlineLock.call(owner, edit, undefined, "agent") : keys.call(owner, edit, "agent"));
  const jobs = reports && new Jobs(options.jobs, { keys, changes, reports, store });
  const messages = reports && new Messages(options.messages, { keys, changes, reports, store });
  return { kind, initial, shape, changes, database, table, own, history, isInMemory, agent, alarm, reports, watches, keys, deadlineLock, jobs, messages };
}

/**
 * @param {unknown} pool
 * @param {string} table
 * @param {boolean | undefined} groupCommit
 * @param {Shape} shape
 */
function databaseOf(pool, table, groupCommit, shape) {
  if (pool instanceof MemoryStore) return pool.databaseOf(table);
  const driver = driverOf(pool, table, shape.schema > 0 || shape.hasJobs);
  const database = new Database(driver);
  if (groupCommit === false || !driver.grouping) return database;
  return new GroupedDatabase(database, driver.grouping, table, groupCommit === true);
}
