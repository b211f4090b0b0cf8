// Runs the examples that Go and Python run too. state/testdata/README.md describes them.

/** @import { MessageHandler } from "../index.js" */
/** @import { Edit, Row } from "../src/change.js" */
/** @import { Amendment } from "../src/header.js" */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import examples from "../../testdata/header.json" with { type: "json" };
import { ARGS_BYTES_MAX } from "../src/args.js";
import { Changes } from "../src/change.js";
import { Draft, ENTRIES_BYTES_MAX, FINISHING_BYTES_MAX, ID_BYTES_MAX, NAME_BYTES_MAX } from "../src/draft.js";
import { parseEnvelope } from "../src/envelope.js";
import { HandlerError, StateError } from "../src/error.js";
import { splitHeader } from "../src/header.js";
import { DELIVERY_RECORDS_MAX, Messages } from "../src/messages.js";

/** @typedef {ReturnType<typeof parse>} Header */

const OWNER = { identity: "cart/1", epoch: 1n };
const JOB_NAMES = new Set(["work"]);
const NEW_TOKEN = /"t":"1-[A-Za-z0-9]{16,}/g;

/** @param {string} text */
const parse = (text) => splitHeader(OWNER.identity, `j${text}\n`).header;

/** @param {Header} header */
const encode = (header) => header.before(null)?.slice("j".length, -"\n".length) ?? "";

test("the limits", () => {
  assert.deepEqual(examples.limits, {
    nameBytes: NAME_BYTES_MAX,
    idBytes: ID_BYTES_MAX,
    argsBytes: ARGS_BYTES_MAX,
    entriesBytes: ENTRIES_BYTES_MAX,
    finishingBytes: FINISHING_BYTES_MAX,
    deliveryRecords: DELIVERY_RECORDS_MAX,
  });
});

describe("a valid header", () => {
  for (const { name, text, want, entriesBytes } of examples.valid) {
    test(name, () => {
      const header = parse(text);
      assert.equal(encode(header), want);
      assert.equal(header.entriesBytes, entriesBytes);
    });
  }
});

describe("an invalid header", () => {
  for (const { name, text } of examples.invalid) {
    test(name, () => assert.throws(() => parse(text), StateError));
  }
});

describe("a change", () => {
  for (const { name, header: stored, steps, want } of examples.changes) {
    test(name, async (t) => {
      t.mock.timers.enable({ apis: ["Date"], now: examples.now });
      let header = parse(JSON.stringify(stored));
      for (const step of steps) header = await runStep(header, step);
      assert.deepEqual(JSON.parse(encode(header).replace(NEW_TOKEN, '"t":"1-new')), want);
    });
  }
});

/**
 * @param {Header} header
 * @param {any} step
 * @returns {Promise<Header>}
 */
async function runStep(header, step) {
  if (step.op === "amend") return header.amended(/** @type {Amendment[]} */ (step.amendments));
  if (step.op === "receive" || step.op === "forget") return deliver(header, step);

  const draft = new Draft(header, OWNER, JOB_NAMES, true, undefined);
  if (step.isRefused) assert.throws(() => callKey(draft, step), TypeError);
  else callKey(draft, step);
  return draft.header;
}

/**
 * @param {Draft} draft
 * @param {any} step
 */
function callKey(draft, { op, name, id, at, args, kind, key }) {
  if (op === "schedule") draft.schedule(name, { id, at, args });
  else if (op === "cancel") draft.cancel(id);
  else if (op === "send") draft.send(kind, key, name, args);
  else if (op === "delete") draft.delete({});
  else assert.fail(`unknown op ${op}`);
}

/** @type {Record<string, MessageHandler<unknown[]>>} */
const handlers = {
  add(handled, _, { args }) { handled.push(args); },
  fail() { throw new Error("no"); },
};

/**
 * @param {Header} header
 * @param {any} step
 */
async function deliver(header, { op, messages, want }) {
  /** @type {Row} */
  let row = { text: "[]", header };
  /** @type {(owner: unknown, edit: Edit) => Promise<Row>} */
  const store = async (_, edit) => (row = edit(row));
  /** @type {any} the parts that a delivery uses */
  const parts = { store, keys: { call: store }, changes: new Changes("[]", [], JOB_NAMES) };

  const delivery = parseEnvelope(JSON.stringify({ from: "cart/2", isForget: op === "forget", messages }));
  const { applied, floor = 0, error } = await new Messages(new Map(Object.entries(handlers)), parts).receive(OWNER, delivery);

  const got = { handled: JSON.parse(row.text ?? "[]"), applied, floor, isHandlerError: error instanceof HandlerError };
  assert.deepEqual(got, { handled: [], applied: messages.length, floor: 0, isHandlerError: false, ...want });
  return row.header;
}
