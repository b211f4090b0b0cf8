// A live table of the newest events that match a filter.

import { h, patch } from "./dom.js";
import { notify } from "./feed.js";
import { labelTexts } from "./fleet.js";
import { keepFocus } from "./focus.js";
import { count, plural, timestamp, words } from "./format.js";
import { LiveIncarnations, memberTypes, shownType } from "./memberevents.js";
import { Tail } from "./tail.js";
import { badge, empty, identityLink, loading, lockLink, memberLink, muted, note, table, tableRow, userText } from "./widgets.js";

/** @import {ClusterEvent} from "./types.js" */
/** @import {Entry} from "./tail.js" */

const drawMs = 250;
// While the tail catches up, its rows would soon be replaced, and drawing them slows it down.
const drawBehindMs = 3000;

/** @type {import("./widgets.js").Column<ClusterEvent>[]} */
const columns = [
  ["Time", (e) => timestamp(e.time), "time"],
  ["Event", eventBadge, "type"],
  ["Subject", subject, "text"],
  ["Member", (e) => memberLink(e.member), "nowrap"],
  ["Details", eventDetails, "text"],
  ["Log index", (e) => count(e.index), "number"],
];

/** @param {ClusterEvent} e */
function eventBadge(e) {
  if (!e.liveIncarnation) return badge(shownType(e));
  return h("span", { class: "badge plain" }, words(e.type).replace("member", "old incarnation"));
}

/** @param {ClusterEvent} e */
function subject(e) {
  if (e.key) return identityLink(e);
  if (e.lock) return lockLink(e.lock);
  if (e.session) return `session ${e.session}`;
  const name = e.kind ?? e.server;
  return name && userText(name);
}

/**
 * Describes what an event has besides its type, subject and member.
 * @param {ClusterEvent} e
 */
export function eventDetails(e) {
  const details = [
    e.epoch && `${e.lock ? "token" : "epoch"} ${e.epoch}`,
    e.lock && e.session && `session ${e.session}`,
    e.type.startsWith("MEMBER_") && e.incarnation && `incarnation ${e.incarnation}`,
    ...labelTexts(e.joined?.labels),
    e.term && `term ${e.term}`,
    e.placements && plural(e.placements, "placement"),
    e.reason,
    /^(STOPPING|UNSETTLED|REMOVED|SESSION_ENDED)$/.test(e.type) && e.cause && e.cause !== "none" && `cause: ${e.cause}`,
    e.type.startsWith("MEMBER_") && e.requestId && e.cause !== "join" && "an operator's command",
    e.caller && `by ${e.caller}`,
    e.liveIncarnation && [badge("live"), ` as incarnation ${e.liveIncarnation}`],
  ].filter(Boolean);
  const text = details.length > 0 && muted(details.map((d, i) => [i > 0 && " · ", h("bdi", {}, d)]));
  return [text, e.failure && h("small", { class: "failure" }, h("bdi", {}, e.failure))];
}

/** @param {Entry} entry */
const entryRow = (entry) => ("gap" in entry ? h("tr", { class: "gap" }, h("td", { colspan: columns.length }, entry.gap)) : tableRow(columns, entry));

/**
 * Starts a tail, and returns the card that shows it.
 * @param {{title: string, filter: Record<string, string>, rowsMax: number}} options
 * @param {AbortSignal} signal
 */
export function eventList({ title, filter, rowsMax }, signal) {
  const heading = h("h2");
  const button = h("button", {}, "Pause");
  const summary = h("p", { class: "note skipped" });
  const list = table("Events", columns, []);
  const rows = /** @type {HTMLElement} */ (list.querySelector("tbody"));
  const message = h("div");
  const toolbar = h("div", { class: "toolbar" }, h("div", {}, heading, summary), button);
  const scope = note("Events of identities, locks and sessions begin when this page opens. For earlier ones, see an identity's history.");
  const element = h("section", { class: "card data events" }, toolbar, list, message, scope);

  /** @type {Entry[]} the newest entries that have no row yet */
  let waiting = [];
  let received = 0;
  let receivedWhenDrawn = 0;
  let paused = false;
  let timer = 0;
  let drawnAt = Date.now();

  const hasAllMemberEvents = !filter.types || filter.types === memberTypes;
  const incarnations = new LiveIncarnations();

  /** @param {Entry[]} entries */
  function deliver(entries) {
    for (const entry of entries) {
      if ("gap" in entry) incarnations.forget();
      else if (hasAllMemberEvents) entry.liveIncarnation = incarnations.observe(entry);
    }
    received += entries.filter((e) => !("gap" in e)).length;
    waiting = waiting.concat(entries).slice(-rowsMax);
    timer ||= setTimeout(() => {
      timer = 0;
      notify();
    }, drawMs);
  }
  const tail = new Tail(filter, { wanted: rowsMax, deliver }, signal);
  button.addEventListener("click", () => {
    paused = !paused;
    button.textContent = paused ? "Resume" : "Pause";
    render();
  });

  function drawWaiting() {
    drawnAt = Date.now();
    rows.prepend(...waiting.reverse().map(entryRow));
    while (rows.childElementCount > rowsMax) rows.lastElementChild?.remove();
    waiting = [];
    receivedWhenDrawn = received;
    const shown = rows.querySelectorAll("tr:not(.gap)").length;
    const skipped = `${tail.truncated ? "at least " : ""}${plural(received - shown, "older event")}`;
    patch(summary, received > shown && `Showing the newest ${count(shown)}. Skipped ${skipped}.`);
  }

  function headingText() {
    if (paused) return `Paused: ${plural(received - receivedWhenDrawn, "new event")}`;
    return tail.behind ? "Catching up with newer events…" : title;
  }

  function render() {
    const due = !tail.behind || Date.now() - drawnAt > drawBehindMs;
    if (due && !paused) keepFocus(element, drawWaiting);
    list.hidden = rows.childElementCount === 0;
    patch(heading, headingText());
    if (tail.rejection) patch(message, h("p", { class: "problem", role: "alert" }, `The server rejected the filter: ${tail.rejection}`));
    else patch(message, list.hidden && (tail.updated && !tail.behind ? empty("No event matches so far. New ones appear here as they happen.") : loading(tail)));
  }

  return { element, tail, render };
}
