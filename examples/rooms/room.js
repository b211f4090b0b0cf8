// One room: players race to a coin. Its state exists only in this process's memory.

import { randomUUID } from "node:crypto";

/** @import {WebSocket} from "ws" */
/** @import {Player, Point, State} from "./public/state.js" */

const playersMax = 32;
const tickMs = 50;
const step = 0.03; // per tick; the field is 1 by 1
const reach = 0.05;

/** @returns {Point} */
const randomPoint = () => ({ x: 0.1 + 0.8 * Math.random(), y: 0.1 + 0.8 * Math.random() });

/** @type {(a: Point, b: Point) => number} */
const distance = (a, b) => Math.hypot(a.x - b.x, a.y - b.y);

/**
 * Returns the point in a player's message, "X Y", if it lies on the field.
 * @param {string} text
 * @returns {Point | undefined}
 */
function parsePoint(text) {
  const [x, y] = text.split(" ").map(Number);
  return x >= 0 && x <= 1 && y >= 0 && y <= 1 ? { x, y } : undefined;
}

export class Room {
  #match = randomUUID();
  #started = Date.now();
  #coin = randomPoint();
  #joined = 0;
  /** @type {Map<WebSocket, {player: Player, target: Point}>} */
  #seats = new Map();
  #timer = setInterval(() => this.#tick(), tickMs);
  #changed = false;
  #process;
  #onEmpty;

  /**
   * @param {State["process"]} process
   * @param {() => void} onEmpty is called when the last player has left, which ends the room
   */
  constructor(process, onEmpty) {
    this.#process = process;
    this.#onEmpty = onEmpty;
  }

  /** @param {WebSocket} socket */
  join(socket) {
    socket.on("error", () => socket.terminate());
    if (this.#seats.size === playersMax) return socket.close(1013, "the room is full");
    const target = randomPoint();
    const seat = { player: { id: ++this.#joined, score: 0, ...target }, target };
    this.#seats.set(socket, seat);
    this.#changed = true;
    socket.on("message", (data) => (seat.target = parsePoint(String(data)) ?? seat.target));
    socket.on("close", () => {
      this.#seats.delete(socket);
      this.#changed = true;
      if (this.#seats.size > 0) return;
      clearInterval(this.#timer);
      this.#onEmpty();
    });
  }

  #tick() {
    for (const { player, target } of this.#seats.values()) {
      const left = distance(player, target);
      if (left < 0.001) continue;
      const part = Math.min(1, step / left);
      player.x += (target.x - player.x) * part;
      player.y += (target.y - player.y) * part;
      if (distance(player, this.#coin) < reach) {
        player.score++;
        this.#coin = randomPoint();
      }
      this.#changed = true;
    }
    if (this.#changed) this.#broadcast();
    this.#changed = false;
  }

  #broadcast() {
    const players = [...this.#seats.values()].map((seat) => seat.player);
    for (const [socket, { player }] of this.#seats) {
      /** @type {State} */
      const state = { process: this.#process, match: this.#match, started: this.#started, coin: this.#coin, players, you: player.id };
      if (socket.bufferedAmount > 1 << 20) socket.terminate(); // it has stopped reading
      else socket.send(JSON.stringify(state));
    }
  }
}
