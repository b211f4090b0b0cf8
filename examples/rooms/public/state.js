// The message that a room sends to each player after a change.

/** @typedef {{x: number, y: number}} Point */
/** @typedef {Point & {id: number, score: number}} Player */

/**
 * @typedef {object} State
 * @property {{name: string, pid: number}} process that holds the room
 * @property {string} match changes if the room's state was lost
 * @property {number} started in Unix milliseconds
 * @property {Point} coin
 * @property {Player[]} players
 * @property {number} you the recipient's ID
 */

export {};
