// The shop's support chat, a separate program. It streams a model's answers, stores a long
// conversation in parts, and erases a conversation. It does not authenticate users.
/** @import { ChangeWithKey, JobHandler, Key, MessageHandler } from "berth-state" */
import { EventEmitter } from "node:events";
import { setTimeout } from "node:timers/promises";
import express from "express";
import pg from "pg";
import { State, StateError } from "berth-state";

/**
 * The key of a chat is the ID of its customer. `parts` counts the parts that hold its earlier lines.
 * @typedef {{ lines: string[], parts: number, answering: boolean }} Chat
 * @typedef {{ lines: string[] }} Part
 */

/** @type {Chat} */
const emptyChat = { lines: [], parts: 0, answering: false };
/** @type {Part} */
const emptyPart = { lines: [] };

// This is small, so that the second question of a chat already moves a part.
const LINES_PER_PART = 2;

class Answering extends Error {}

/**
 * Stands in for a language model, and yields the tokens of its answer.
 * @param {string} question @param {AbortSignal} signal
 */
async function* model(question, signal) {
  for (const token of ["It", " ships", " today."]) yield await setTimeout(300, token, { signal });
}

const drafts = new EventEmitter().setMaxListeners(0);

/** @type {JobHandler<Chat, string>} */
const answer = async (job) => {
  if (job.attempt > 3) return addAnswer("Please ask again.");
  let draft = "";
  for await (const token of model(job.args, job.signal)) {
    draft += token;
    drafts.emit(`chat/${job.key}`, draft);
  }
  return addAnswer(draft);
};

/** @type {(text: string) => ChangeWithKey<Chat>} */
const addAnswer = (text) => (chat) => {
  chat.lines.push(text);
  chat.answering = false;
};

/** @type {(chat: Chat, key: Key, customer: string) => void} */
function moveFullPart(chat, key, customer) {
  if (chat.lines.length < LINES_PER_PART) return;
  key.send("part", `${customer}-${chat.parts}`, "store", { lines: chat.lines });
  chat.lines = [];
  chat.parts += 1;
}

/** @type {MessageHandler<Part, Part>} */
const storePart = (part, key, { args }) => {
  part.lines = args.lines;
};

/** @type {(chat: Chat, key: Key, customer: string) => void} */
function eraseChat(chat, key, customer) {
  for (let number = 0; number < chat.parts; number++) key.send("part", `${customer}-${number}`, "erase");
  key.delete();
}

/** @type {MessageHandler<Part>} */
const erasePart = (part, key) => key.delete();

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
const chats = await State.open(pool, "chat", emptyChat, { jobs: { answer: { timeout: 60_000, run: answer } } });
const parts = await State.open(pool, "part", emptyPart, { messages: { store: storePart, erase: erasePart } });
const app = express().use(express.json({ limit: "4kb" }));

app.get("/chats/:key", async (req, res) => res.json(await chats.get(req.headers)));
app.get("/parts/:key", async (req, res) => res.json(await parts.get(req.headers)));

app.post("/chats/:key", async (req, res) => {
  const question = req.body?.question;
  if (typeof question !== "string" || question === "") return res.status(400).send("the body is invalid");
  try {
    const updated = await chats.update(req.headers, (chat, key) => {
      if (chat.answering) throw new Answering();
      moveFullPart(chat, key, req.params.key);
      chat.lines.push(question);
      chat.answering = true;
      key.schedule("answer", { args: question });
    });
    return res.json(updated);
  } catch (error) {
    if (!(error instanceof Answering)) throw error;
    return res.status(409).send("wait for the answer");
  }
});

app.delete("/chats/:key", async (req, res) => {
  res.json(await chats.update(req.headers, (chat, key) => eraseChat(chat, key, req.params.key)));
});

app.get("/chats/:key/events", async (req, res) => {
  const closed = new AbortController();
  const { signal } = closed;
  res.on("close", () => closed.abort());
  res.type("text/event-stream");
  const send = (/** @type {object} */ event) => res.write(`data: ${JSON.stringify(event)}\n\n`);
  const sendDraft = (/** @type {string} */ draft) => {
    if (!res.writableNeedDrain) send({ draft }); // a slow client skips drafts
  };

  drafts.on(`chat/${req.params.key}`, sendDraft);
  try {
    for await (const chat of chats.watch(req.headers, { signal })) send(chat);
  } catch (error) {
    const hasMoved = error instanceof StateError && error.hasMoved;
    if (!signal.aborted && !hasMoved) throw error;
  } finally {
    drafts.off(`chat/${req.params.key}`, sendDraft);
  }
  res.end();
});

app.listen(Number(process.env.PORT), "127.0.0.1");
