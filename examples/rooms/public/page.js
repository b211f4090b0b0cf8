// Draws a room, and sends the pointer's position.

/** @import {Point, State} from "./state.js" */

/** @param {string} id */
const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const canvas = /** @type {HTMLCanvasElement} */ (element("field"));
const pen = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d"));
const room = location.pathname.split("/")[2];

/** @param {number} player */
const color = (player) => `hsl(${(60 + player * 137) % 360} 70% 62%)`;

/** @type {WebSocket} */
let socket;
/** @type {State | undefined} */
let last;

/** @param {string} text */
function log(text) {
  element("log").prepend(Object.assign(document.createElement("li"), { textContent: `${new Date().toLocaleTimeString()} ${text}` }));
}

/** @type {(at: Point, radius: number, fill: string, label?: string) => void} */
function disc(at, radius, fill, label = "") {
  const size = canvas.width;
  pen.beginPath();
  pen.arc(at.x * size, at.y * size, radius * size, 0, 2 * Math.PI);
  pen.fillStyle = fill;
  pen.fill();
  Object.assign(pen, { fillStyle: "#10141c", font: `bold ${size / 36}px system-ui`, textAlign: "center", textBaseline: "middle" });
  pen.fillText(label, at.x * size, at.y * size);
}

/** @param {State} state */
function draw(state) {
  if (state.match !== last?.match) log(`${last ? "the room started again" : "joined"} on ${state.process.name}`);
  last = state;
  element("owner").textContent = state.process.name;
  element("detail").textContent = `process ${state.process.pid}, room open since ${new Date(state.started).toLocaleTimeString()}`;
  pen.clearRect(0, 0, canvas.width, canvas.height);
  disc(state.coin, 0.02, "gold");
  for (const p of state.players) disc(p, 0.035, color(p.id), p.id === state.you ? "you" : String(p.id));
  const rows = state.players.toSorted((a, b) => b.score - a.score).map((p) => {
    const row = document.createElement("li");
    row.textContent = `Player ${p.id}${p.id === state.you ? " (you)" : ""}: ${p.score}`;
    row.style.color = color(p.id);
    return row;
  });
  element("scores").replaceChildren(...rows);
}

function connect() {
  socket = new WebSocket(location.origin.replace(/^http/, "ws") + location.pathname);
  socket.onopen = () => (socket.onclose = (event) => {
    log("disconnected");
    reconnect(event);
  });
  socket.onmessage = (event) => draw(JSON.parse(event.data));
  socket.onclose = reconnect;
}

/** @param {CloseEvent} event */
function reconnect({ reason }) {
  element("owner").textContent = "…";
  element("detail").textContent = reason || "reconnecting";
  if (!reason) setTimeout(connect, 500);
}

canvas.onpointermove = canvas.onpointerdown = (/** @type {PointerEvent} */ event) => {
  if (socket.readyState === WebSocket.OPEN) socket.send(`${event.offsetX / canvas.clientWidth} ${event.offsetY / canvas.clientHeight}`);
};
element("room").textContent = room;
element("same").setAttribute("href", location.href);
element("other").onclick = () => element("other").setAttribute("href", `../${Math.random().toString(36).slice(2, 6)}/`);
connect();
