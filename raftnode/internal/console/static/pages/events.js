// A live tail of the cluster's events.

import { h, patch } from "../dom.js";
import { notify } from "../feed.js";
import { count, plural, timestamp } from "../format.js";
import { Tail } from "../tail.js";
import { badge, empty, form, identityLink, loading, lockLink, memberLink, muted, table, tableRow, userText } from "../widgets.js";

/** @import {Context, Page} from "../main.js" */
/** @import {ClusterEvent} from "../types.js" */

const rowsMax = 500;
const drawMs = 250;

/** @type {[types: string, label: string][]} */
const typeGroups = [
  ["", "All"],
  ["failed,member_expired,member_blocked,lock_lost,retry_throttled,leader_changed", "Problems"],
  ["placed,moved,settled,failed,stopping,unsettled,removed", "Placements"],
  ["member_joined,member_draining,member_blocked,member_superseded,member_live,member_left,member_expired", "Members"],
  ["session_opened,session_ended,lock_queued,lock_granted,lock_released,lock_lost", "Locks and sessions"],
  ["kind_changed,block_added,block_removed,retry_throttled", "Kinds and blocks"],
  ["leader_changed", "Leader changes"],
];

/** @type {import("../widgets.js").Column<ClusterEvent>[]} */
const columns = [
  ["Time", (e) => timestamp(e.time), "time"],
  ["Event", (e) => badge(e.type), "type"],
  ["Subject", subject, "text"],
  ["Member", (e) => memberLink(e.member), "nowrap"],
  ["Details", eventDetails, "text"],
  ["Log index", (e) => count(e.index), "number"],
];

/** @param {ClusterEvent} e */
function subject(e) {
  if (e.key) return identityLink(e);
  if (e.lock) return lockLink(e.lock);
  return e.session ? `session ${e.session}` : userText(e.kind ?? e.server ?? e.member);
}

/**
 * Describes what an event has besides its type, subject and member.
 * @param {ClusterEvent} e
 */
export function eventDetails(e) {
  const details = [
    e.epoch && `${e.lock ? "token" : "epoch"} ${e.epoch}`,
    e.lock && e.session && `session ${e.session}`,
    e.term && `term ${e.term}`,
    e.placements && plural(e.placements, "placement"),
    e.reason,
    /^(STOPPING|UNSETTLED|REMOVED|SESSION_ENDED)$/.test(e.type) && e.cause && e.cause !== "none" && `cause: ${e.cause}`,
    e.caller && `by ${e.caller}`,
  ].filter(Boolean);
  return [muted(details.map((d, i) => [i > 0 && " · ", h("bdi", {}, d)])), e.failure && h("small", { class: "failure" }, h("bdi", {}, e.failure))];
}

/**
 * @param {Context} context
 * @returns {Page}
 */
export function openEvents({ root, params, signal }) {
  const types = params.get("types") ?? "";
  /** @type {import("../widgets.js").Field[]} */
  const fields = [
    { name: "kind", label: "Kind", hint: "any" },
    { name: "prefix", label: "Start of the key", hint: "any" },
    { name: "member", label: "Member", hint: "any" },
    { name: "types", label: "Types", options: typeGroups.some(([t]) => t === types) ? typeGroups : [...typeGroups, [types, types]] },
  ];
  const title = h("h2");
  const button = h("button", {}, "Pause");
  const list = table("Events", columns, []);
  const rows = /** @type {HTMLElement} */ (list.querySelector("tbody"));
  const message = h("div");
  root.append(form("events", params, fields, "Filter"), h("section", { class: "card data" }, h("div", { class: "toolbar" }, title, button), list, message));

  /** @type {import("../tail.js").Entry[]} */
  let waiting = [];
  let dropped = false;
  let paused = false;
  let timer = 0;

  const filter = Object.fromEntries(fields.map((f) => [f.name, params.get(f.name) ?? ""]));
  const tail = new Tail(
    filter,
    (entries) => {
      waiting = waiting.concat(entries);
      dropped ||= waiting.length > rowsMax;
      waiting = waiting.slice(-rowsMax);
      timer ||= setTimeout(() => {
        timer = 0;
        notify();
      }, drawMs);
    },
    signal,
  );
  button.addEventListener("click", () => {
    paused = !paused;
    button.textContent = paused ? "Resume" : "Pause";
    render();
  });

  function render() {
    if (!paused) {
      rows.prepend(...waiting.reverse().map((e) => ("gap" in e ? h("tr", { class: "gap" }, h("td", { colspan: columns.length }, e.gap)) : tableRow(columns, e))));
      while (rows.childElementCount > rowsMax) rows.lastElementChild?.remove();
      [waiting, dropped] = [[], false];
    }
    list.hidden = rows.childElementCount === 0;
    patch(title, paused ? `Paused: ${dropped ? "more than " : ""}${plural(waiting.length, "new event")}` : "Newest events first");
    if (tail.rejection) patch(message, h("p", { class: "problem", role: "alert" }, `The server rejected the filter: ${tail.rejection}`));
    else patch(message, list.hidden && (tail.updated ? empty("No recent event matches. New ones appear here as they happen.") : loading(tail)));
    if (tail.rejection) sources.length = 0;
  }

  const sources = [tail];
  return { sources, render };
}
