// The past events of members, kinds and leaders, followed by a live tail of all events.

import { eventList } from "../eventlist.js";
import { memberTypes } from "../memberevents.js";
import { form } from "../widgets.js";

/** @import {Context, Page} from "../main.js" */

const rowsMax = 500;

/** @type {[types: string, label: string][]} */
const typeGroups = [
  ["", "All"],
  ["failed,member_expired,member_blocked,member_unhealthy,lock_lost,retry_throttled,leader_changed", "Problems"],
  ["placed,moved,settled,failed,stopping,unsettled,removed", "Placements"],
  [memberTypes, "Members"],
  ["session_opened,session_ended,lock_queued,lock_granted,lock_released,lock_lost", "Locks and sessions"],
  ["kind_changed,block_added,block_removed,retry_throttled", "Kinds and blocks"],
  ["leader_changed", "Leader changes"],
];

/**
 * @param {Context} context
 * @returns {Page}
 */
export function openEvents({ root, params, signal }) {
  const types = params.get("types") ?? "";
  /** @type {import("../widgets.js").Field[]} */
  const fields = [
    { name: "kind", label: "Kind", hint: "any" },
    { name: "prefix", label: "Start of the key", hint: "any", exact: true },
    { name: "member", label: "Member", hint: "any" },
    { name: "types", label: "Types", options: typeGroups.some(([t]) => t === types) ? typeGroups : [...typeGroups, [types, types]] },
  ];
  const filter = Object.fromEntries(fields.map((f) => [f.name, params.get(f.name) ?? ""]));
  const { element, tail, render } = eventList({ title: "Newest events first", filter, rowsMax }, signal);
  root.append(form("events", params, fields, "Filter"), element);
  return {
    get sources() {
      return tail.rejection ? [] : [tail];
    },
    render,
  };
}
