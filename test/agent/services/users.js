// Usage: node users.js SERVICE URL
//
// Simulates the users of a service, and exits if a visit fails or misses an acknowledged entry. It
// reads one of the commands below from each line of input, and prints "ok" when that is done.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import readline from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * @typedef {object} User
 * @property {string} key
 * @property {string} [cookie]
 * @property {string[]} acknowledged
 *
 * @typedef {(url: string, user: User, entry: string, signal: AbortSignal, pause: () => unknown) => Promise<string[]>} Visit
 * A visit adds an entry, and returns all entries. The signal is aborted after the visit.
 * A visit that is a session awaits pause in its middle.
 */

const [service, url] = process.argv.slice(2);
/** @type {{visit: Visit, saves: "each write" | "later" | "never"}} */
const { visit, saves } = await import(`./${service}/client.js`);
const USERS = 4;
const BURST = 20;
const SESSIONS = 4;

/** @returns {User} */
const newUser = () => ({ key: randomUUID(), acknowledged: [] });

let crash = false;
/** @type {Set<AbortController>} */
const running = new Set();
let recoveries = 0;

/**
 * @param {User} user
 * @param {() => unknown} pause
 */
async function visitAndCheck(user, pause = () => {}) {
  const entry = randomUUID();
  const end = new AbortController();
  const aborted = new Promise((_, reject) => end.signal.addEventListener("abort", reject));
  running.add(end);
  try {
    /** @type {string[]} */
    const entries = await Promise.race([visit(url, user, entry, end.signal, pause), aborted]);
    user.acknowledged = saves === "never" ? [entry] : [...user.acknowledged, entry];
    assert.deepEqual(user.acknowledged.filter((e) => !entries.includes(e)), [], `${user.key} has lost entries`);
    assert.equal(new Set(entries).size, entries.length, `${user.key} has an entry twice`);
  } finally {
    running.delete(end);
    end.abort();
  }
}

const visits = Array.from({ length: USERS }, () => 0);

/** @param {number} index */
async function keepVisiting(index) {
  let user = newUser();
  for (;;) {
    const before = recoveries;
    try {
      await visitAndCheck(user);
      visits[index]++;
    } catch (error) {
      if (!crash && recoveries === before) throw error;
    }
    await sleep(300);
    if (recoveries !== before && saves !== "each write") user = { ...user, acknowledged: [] };
  }
}

/**
 * Runs a visit up to its pause, and returns a function that finishes it.
 * @returns {Promise<() => Promise<void>>}
 */
function openSession() {
  return new Promise((paused) => {
    /** @type {Promise<void>} */
    const finished = visitAndCheck(newUser(), () => new Promise((resume) => {
      paused(() => {
        resume(null);
        return finished;
      });
    }));
  });
}

/** @type {(() => Promise<void>)[]} */
let sessions = [];

/** @type {Record<string, () => unknown>} */
const commands = {
  // Each user finishes a visit that begins after now.
  async progress() {
    const before = [...visits];
    while (visits.some((n, i) => n < before[i] + 2)) await sleep(20);
  },
  burst: () => Promise.all(Array.from({ length: BURST }, () => visitAndCheck(newUser()))),
  // Sessions last from "open" to "resume".
  async open() {
    sessions = await Promise.all(Array.from({ length: SESSIONS }, openSession));
  },
  resume: () => Promise.all(sessions.map((finish) => finish())),
  // From "crash" to "recover", visits may fail, and what the service has not saved may be lost.
  crash() {
    crash = true;
  },
  recover() {
    crash = false;
    recoveries++;
    for (const end of running) end.abort();
  },
};

for (const index of visits.keys()) keepVisiting(index);
for await (const line of readline.createInterface({ input: process.stdin })) {
  await commands[line]();
  console.log("ok");
}
process.exit(0);
