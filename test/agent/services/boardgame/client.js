import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { game } from "./game.js";

const require = createRequire(import.meta.url);
/** @type {typeof import("boardgame.io/dist/types/packages/client.js")} */
const { Client, LobbyClient } = require("boardgame.io/client");
/** @type {typeof import("boardgame.io/dist/types/packages/multiplayer.js")} */
const { SocketIO } = require("boardgame.io/multiplayer");

export const saves = "never";

/**
 * Two players join a new match. The second must see the move of the first.
 * @type {import("../users.js").Visit}
 */
export async function visit(server, _user, entry, signal, pause) {
  const lobby = new LobbyClient({ server });
  await lobby.listGames();
  const { matchID } = await lobby.createMatch(game.name ?? "", { numPlayers: 2 });

  /** @param {string} playerID */
  async function join(playerID) {
    const { playerCredentials } = await lobby.joinMatch(game.name ?? "", matchID, { playerID, playerName: playerID });
    signal.throwIfAborted();
    const multiplayer = SocketIO({ server, socketOpts: { query: { matchID }, forceNew: true } });
    const player = Client({ game, multiplayer, matchID, playerID, credentials: playerCredentials, debug: false });
    signal.addEventListener("abort", () => player.stop());
    player.start();
    while (!player.getState()) await sleep(10, null, { signal });
    return player;
  }
  const first = await join("0");
  await pause();
  const second = await join("1");
  first.moves.say(entry);
  while (second.getState()?.ctx.currentPlayer !== "1") await sleep(10, null, { signal });
  const { nextMatchID } = await lobby.playAgain(game.name ?? "", matchID, { playerID: "0", credentials: first.credentials ?? "" });
  await lobby.getMatch(game.name ?? "", nextMatchID);
  return second.getState()?.G.entries ?? [];
}
