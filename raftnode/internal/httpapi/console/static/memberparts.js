// What the list of members and a member's page both show: state, drain and lease.

import { h } from "./dom.js";
import { owned } from "./fleet.js";
import { clock, count, duration, plural } from "./format.js";
import { badge, muted } from "./widgets.js";

/** @import {Member} from "./types.js" */

/**
 * The start of each drain, by incarnation. The cluster does not record how many placements a member
 * had then, so a drain counts from when this tab first saw it.
 * @type {Map<string, {time: number, owned: number}>}
 */
const drains = new Map();
const drainsMax = 10_000;

/**
 * Reports whether the cluster takes a member's placements away.
 * @param {Member | undefined} m
 */
export const isDraining = (m) => m?.state === "DRAINING" || m?.state === "BLOCKED";

/** @param {Member[]} members */
export function observeDrains(members) {
  if (drains.size > drainsMax) drains.clear();
  for (const m of members) {
    const start = drains.get(m.incarnation);
    if (!isDraining(m)) drains.delete(m.incarnation);
    else if (!start || start.owned < owned(m)) drains.set(m.incarnation, { time: Date.now(), owned: owned(m) });
  }
}

/** @param {Member} m */
export function drainProgress(m) {
  const start = drains.get(m.incarnation);
  if (!start) return null;
  const left = owned(m);
  if (left === 0) return h("small", {}, "drained: nothing left");
  const released = start.owned - left;
  const rate = released / ((Date.now() - start.time) / 1000);
  return [
    h("progress", { max: start.owned, value: released, "aria-label": `Drain of ${m.name}` }),
    h("small", {}, `${count(released)} of ${count(start.owned)} released since ${clock(start.time)}`),
    h("small", {}, released > 0 && `about ${duration(Math.ceil(left / rate))} left`, m.drainRate ? muted(` (limit ${count(m.drainRate)}/s)`) : null),
  ];
}

/** @param {Member} m */
export function stateBadges(m) {
  const states = [m.state, m.cordoned && "cordoned", m.unhealthyKinds && "unhealthy"];
  return h("span", { class: "badges" }, states.flatMap((state) => (state ? [" ", badge(state)] : [])).slice(1));
}

/**
 * Says what a member fails to activate. The API also names kinds that the reader may not use.
 * @param {Member} m
 * @param {string[]} visible kinds that the reader may see
 */
export function failingKinds({ unhealthyKinds: kinds }, visible) {
  if (!kinds) return "";
  const named = kinds.length <= 3 && kinds.every((kind) => visible.includes(kind));
  return `fails to activate ${named ? kinds.join(", ") : plural(kinds.length, "kind")}`;
}

/**
 * Returns the reason why a member gets no placements, after a colon, if its state is the reason.
 * @param {Member | undefined} m
 */
export function whyNoShare(m) {
  if (m && m.state !== "LIVE") return `: ${m.state.toLowerCase()}`;
  return m?.cordoned ? ": cordoned" : "";
}
