// Retains where the user was in each entry of the browser's history, for Back and Forward. The
// browser cannot restore that by itself, because a page is empty until its data has arrived.

import { findMarked, markOf } from "./focus.js";

/**
 * @typedef {object} Visit
 * @property {number} [scrollY] set from when the user leaves until the place is restored
 * @property {import("./focus.js").Mark} [focus]
 * @property {number} [searchPages] how many pages of a search were loaded
 */

// Browsers keep 50 to 100 entries for a tab.
const visitsMax = 100;

/** @type {Map<number, Visit>} by the ID in the entry's state, least recently used first */
const visits = new Map();

history.scrollRestoration = "manual";

/** Returns the visit of the current entry, which is empty if the entry is new. */
export function currentVisit() {
  const id = history.state?.visit ?? Math.random();
  history.replaceState({ visit: id }, "");
  const visit = visits.get(id) ?? {};
  visits.delete(id);
  visits.set(id, visit);
  if (visits.size > visitsMax) visits.delete([...visits.keys()][0]);
  return visit;
}

/**
 * Records the place on a page that is about to close.
 * @param {Visit} visit
 */
export function savePlace(visit) {
  if (visit.scrollY !== undefined) return; // the page closes before its place was restored
  visit.scrollY = scrollY;
  visit.focus = markOf(document.activeElement);
}

/**
 * Returns to the saved place once, unless the user has already moved on from the page's heading.
 * @param {Visit} visit
 * @param {HTMLElement} root a page that has drawn its data
 */
export function restorePlace(visit, root) {
  const top = visit.scrollY;
  if (top === undefined) return;
  visit.scrollY = undefined;
  if (scrollY > 0 || document.activeElement !== root.querySelector("h1")) return;
  if (visit.focus) findMarked(root, visit.focus)?.focus({ preventScroll: true });
  scrollTo({ top });
}
