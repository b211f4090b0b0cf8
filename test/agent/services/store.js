// The database of the services: one file for each key, in $DATA.
import fs from "node:fs";

/** @param {string} key */
const pathOf = (key) => `${process.env.DATA}/${encodeURIComponent(key)}.data`;

/** @param {string} key */
export function load(key) {
  return fs.existsSync(pathOf(key)) ? fs.readFileSync(pathOf(key)) : undefined;
}

/**
 * Replaces the whole value, so two copies of one key lose each other's writes.
 * @param {string} key
 * @param {string | Uint8Array} value
 */
export function save(key, value) {
  const temporary = `${pathOf(key)}.${process.pid}`;
  fs.writeFileSync(temporary, value);
  fs.renameSync(temporary, pathOf(key));
}
