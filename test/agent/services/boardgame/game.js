/** @type {import("boardgame.io").Game<{entries: string[]}>} */
export const game = {
  name: "words",
  setup: () => ({ entries: [] }),
  turn: { maxMoves: 1 },
  moves: {
    say: { client: false, move: ({ G }, entry) => ({ entries: [...G.entries, entry] }) },
  },
};
