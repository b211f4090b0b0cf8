// The overview's card of the members that have expired recently. The other counts no longer show them.

import { getJSON, query } from "../api.js";
import { h } from "../dom.js";
import { listMembers, membersByName } from "../fleet.js";
import { age, count, identities, sentence, timestamp } from "../format.js";
import { badge, card, href, memberLink, muted, note, table } from "../widgets.js";

/** @import {Feed} from "../feed.js" */
/** @import {ClusterEvent, EventList} from "../types.js" */

const rowsMax = 5;

/** @type {import("../widgets.js").Column<ClusterEvent & {stateNow?: string}>[]} */
const columns = [
  ["Member", (e) => memberLink(e.member), "subject"],
  ["Expired", (e) => [timestamp(e.time), " ", muted(`${age(e.time)} ago`)], "when"],
  ["Identities lost", (e) => count(e.placements), "number"],
  ["Now", (e) => badge(e.stateNow ?? "gone")],
];

/**
 * Returns the expiries of the past hour. The newest also have the current state of their member's
 * name, because a member often rejoins.
 * @param {AbortSignal} signal
 */
export async function loadExpiries(signal) {
  /** @type {EventList} */
  const { events = [], more } = await getJSON(`v1/events${query({ types: "member_expired", since: "1h" })}`, signal);
  /** @param {ClusterEvent} e */
  async function withState(e) {
    const { members } = await listMembers({ name: e.member, level: "leader" }, signal);
    return { ...e, stateNow: membersByName(members).get(e.member ?? "")?.state };
  }
  const newest = await Promise.all(events.slice(-rowsMax).reverse().map(withState));
  const lost = events.reduce((sum, e) => sum + (e.placements ?? 0), 0);
  return { newest, total: events.length, lost, more };
}

/** @param {Feed<Awaited<ReturnType<typeof loadExpiries>>>} feed */
export function expiredCard({ value, error }) {
  if (!value) return error && h("p", { class: "missing" }, `Cannot list the members that have expired. ${sentence(error.message)}`);
  const { newest, total, lost, more } = value;
  if (total === 0) return null;
  const summary = `${more ? "at least " : ""}${count(total)} in the past hour, with ${identities(lost)}`;
  const all = h("a", { href: href("events", { types: "member_expired" }) }, "List the others.");
  return card(
    ["Expired members ", muted(summary)],
    table("Expired members", columns, newest),
    total > rowsMax && note(`These are the last ${rowsMax}. `, all),
  );
}
