// Compares update with plain JSON, for random values and changes. It prints nothing unless they differ.
// Usage: node values.js SEED
import assert from "node:assert/strict";
import { runInNewContext } from "node:vm";
import { State } from "berth-state";
import { headersFor, memory } from "berth-state/testing";

const ROUNDS = 40;

let seed = Number(process.argv[2]) >>> 0;

/** @param {number} count */
function below(count) {
  seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0;
  return Math.floor((seed / 2 ** 32) * count);
}

/** @type {<T>(choices: T[]) => T} */
const pick = (choices) => choices[below(choices.length)];

const SCALARS = [0, -0, 1, -1.5, 1e-7, Number.MAX_SAFE_INTEGER, "", "é", "\ud83d\u2028", true, false, null];
const NAMES = ["a", "b", "", "2", "1", "__proto__", "constructor", "toString", "toJSON", "length"];
const shared = { twice: [1] };

/** Each makes a value that JSON would change. */
const LOSSES = [
  () => NaN, () => -Infinity, () => 2 ** 53, () => 1n, () => Symbol(), () => () => {}, () => new Set(), () => new Date(0),
  () => Object(1), () => Buffer.of(1), () => [undefined], () => new Array(1), () => Object.assign([1], { name: 1 }),
  () => ({ toJSON: () => 1 }), () => new (class Item {})(), () => cycle(), () => Object.defineProperty({}, "toJSON", { value: () => 1 }),
  () => JSON.rawJSON("1"),
];

function cycle() {
  const loop = { next: [{}] };
  loop.next[0] = loop;
  return loop;
}

/** @type {(object: object, name: string | symbol, value: unknown) => object} also for __proto__ */
const define = (object, name, value) => Object.defineProperty(object, name, { value, writable: true, enumerable: true, configurable: true });

/** @type {(depth: number) => unknown} */
function randomValue(depth) {
  if (depth === 0) return pick(SCALARS);
  const inner = () => randomValue(below(depth));
  /** @type {(object: object, names: string[]) => object} */
  const fill = (object, names) => names.reduce((filled, name) => define(filled, name, below(8) === 0 ? undefined : inner()), object);
  const names = () => Array.from({ length: below(5) }, () => pick(NAMES));
  return pick([
    () => Array.from({ length: below(5) }, inner),
    () => fill({}, names()),
    () => fill(Object.create(null), names()),
    () => fill({}, [...names(), ...Array.from({ length: 28 + below(8) }, (_, i) => `seat${i}`)]), // around the size of a map
    () => define({ a: inner() }, Symbol("hidden"), 1),
    () => Array.from({ length: 10 }).reduce((deep) => [deep], inner()), // several of these must stay within the limit on nesting
    () => [shared, shared],
    () => runInNewContext("[{ other: ['realm'] }]"), // as under Jest
  ])();
}

/** @type {(value: any) => any[]} */
const containersOf = (value) => (typeof value === "object" && value !== null ? [value, ...Object.values(value).flatMap(containersOf)] : []);

/**
 * Empties each object and array of a copy, none of which another may share.
 *
 * @param {object} value
 */
function ruin(value) {
  const containers = containersOf(value);
  assert.equal(new Set(containers).size, containers.length);
  for (const container of containers) {
    if (Array.isArray(container)) container.length = 0;
    else for (const name of Object.keys(container)) delete container[name];
  }
}

/** @type {(got: object, text: string) => void} */
function assertSame(got, text) {
  assert.deepEqual(got, JSON.parse(text)); // compares prototypes, symbols and -0
  assert.equal(JSON.stringify(got), text); // compares the order
}

/** @type {(value: object, added: unknown) => void} */
function addAnywhere(value, added) {
  const parent = pick(containersOf(value));
  if (Array.isArray(parent)) parent.push(added);
  else define(parent, pick(NAMES.filter((name) => name !== "toJSON")), added);
}

let want = "{}";
/** @param {object} value */
function deadline(value) {
  assertSame(value, want);
  ruin(value);
  return null;
}

for (const options of [{}, { deadline, onDeadline() {} }]) {
  want = "{}";
  const state = await State.open(memory(), "value", {}, options);
  const headers = headersFor("value/1");
  for (let round = 0; round < ROUNDS; round++) {
    if (want.length > 2000) {
      want = "{}";
      await state.delete(headers);
    }
    await assert.rejects(state.update(headers, (value) => { addAnywhere(value, LOSSES[round % LOSSES.length]()); }), TypeError);
    await assert.rejects(state.update(headers, (value) => { ruin(value); throw new Error("refused"); }), /refused/);

    /** @type {object[]} */
    let handedOut = [];
    const added = [randomValue(3)];
    const change = (/** @type {object} */ value) => {
      assertSame(value, want);
      handedOut = containersOf(value);
      addAnywhere(value, added);
      want = JSON.stringify(value);
    };
    // They share a batch, and still no object.
    const results = await Promise.all([state.update(headers, change), state.get(headers), state.update(headers, () => {})]);
    added.length = 0; // it still belongs to the caller
    assert.ok(handedOut.every(Object.isFrozen));
    for (const result of results) {
      assertSame(result, want);
      ruin(result);
    }
    assertSame(await state.get(headers), want);
  }
}
