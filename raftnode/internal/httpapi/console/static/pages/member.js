// One member: its state, its share of each kind, and its recent events.

import { asApiError, getJSON, query } from "../api.js";
import { h, patch } from "../dom.js";
import { eventList } from "../eventlist.js";
import { countPlacements, labelTexts, listMembers, membersByName, owned } from "../fleet.js";
import { count, duration, identities, plural, seconds, timestamp, words } from "../format.js";
import { drainProgress, failingKinds, observeDrains, stateBadges, whyNoShare } from "../memberparts.js";
import { shareChart } from "../shares.js";
import { FallbackFeed } from "../stale.js";
import { address, card, empty, facts, href, kindLink, loading, muted, note, userText } from "../widgets.js";

/** @import {Context, Page} from "../main.js" */
/** @import {ClusterEvent, Count, EventList, Member} from "../types.js" */

const eventsMax = 20;

/**
 * Shows the member in the parameter name.
 * @param {Context} context
 * @returns {Page}
 */
export function openMember({ root, params, signal, status }) {
  const name = params.get("name") ?? "";
  const body = root.appendChild(h("div", { class: "data" }));
  if (!name) {
    body.append(empty("The address names no member. ", h("a", { href: href("members") }, "List the members.")));
    return { sources: [], render() {} };
  }
  const feed = new FallbackFeed((level) => load(name, level, signal), signal, status);
  const events = eventList({ title: "Recent events", filter: { member: name }, rowsMax: eventsMax }, signal);
  root.append(events.element);
  return {
    get sources() {
      return events.tail.rejection ? [feed] : [feed, events.tail];
    },
    render() {
      patch(body, feed.value ? draw(name, feed.value) : loading(feed));
      events.render();
    },
  };
}

/**
 * @param {string} name
 * @param {string} level
 * @param {AbortSignal} signal
 */
async function load(name, level, signal) {
  const [{ members: incarnations, read }, counts] = await Promise.all([
    listMembers({ name, level }, signal),
    countPlacements({ member: name, by: ["kind", "member"], level }, signal),
  ]);
  observeDrains(incarnations);
  const end = incarnations.length === 0 ? await loadEnd(name, level, signal) : undefined;
  return { incarnations, counts, end, read };
}

/**
 * Returns the event with which a member has last ended, if the server still has it.
 * @param {string} member
 * @param {string} level
 * @param {AbortSignal} signal
 */
async function loadEnd(member, level, signal) {
  try {
    /** @type {EventList} */
    const { events } = await getJSON(`v1/events${query({ member, types: "member_left,member_expired", limit: 1, level })}`, signal);
    return events?.[0];
  } catch (error) {
    if (asApiError(error).reason === "INVALID_ARGUMENT") return undefined; // no member can have this name
    throw error;
  }
}

/** @param {ClusterEvent} end */
function describeEnd({ type, time, placements }) {
  if (type === "MEMBER_LEFT") return ` It left at ${timestamp(time)}.`;
  return ` It expired at ${timestamp(time)}, and lost ${identities(placements)}.`;
}

/**
 * @param {string} name
 * @param {{incarnations: Member[], counts: Count, end?: ClusterEvent}} data
 */
function draw(name, { incarnations, counts, end }) {
  const member = membersByName(incarnations).get(name);
  if (!member) return card(userText(name), empty("No member has this name now.", end && describeEnd(end)));
  const others = incarnations.filter((m) => m !== member);
  const link = h("a", { href: href("identity", { member: name }) }, "List its placements");
  const total = muted(plural(owned(member), "placement")); // as in the list; counts has only the reader's kinds
  return [
    h("div", { class: "title" }, h("h2", {}, userText(name)), stateBadges(member), total, link),
    h("div", { class: "pair" }, stateCard(member, others, counts), sharesCard(member, counts)),
  ];
}

/**
 * @param {Member} m
 * @param {Member[]} others the name's other incarnations
 * @param {Count} counts
 */
function stateCard(m, others, counts) {
  const visible = (counts.groups ?? []).map((g) => g.kind ?? "");
  const labels = labelTexts(m.labels);
  return card(
    "Member",
    facts([
      ["State", words(m.state)],
      ["Lease", m.leaseLeft ? `at most ${duration(seconds(m.leaseLeft))} left` : muted("not known")],
      ["Address", address(m.address)],
      ["Labels", labels.length > 0 ? labels.map((text) => [userText(text), " "]) : muted("none")],
      ["Weight", count(m.weight)],
      ["Capacity", m.capacity ? `${count(owned(m))} of ${count(m.capacity)} used` : muted("no limit")],
      ["Pending", m.pending && plural(m.pending, "placement")],
      ["Health", failingKinds(m, visible) || "healthy"],
      ["Cordon", m.cordoned ? "cordoned: it gets no new placements" : muted("none")],
      ["Drain", drainProgress(m) ?? muted("none")],
      ["Incarnation", [m.incarnation, others.map((o) => h("small", {}, `also ${o.incarnation}: ${words(o.state)}, ${plural(owned(o), "placement")}`))]],
    ]),
  );
}

/**
 * @param {Member} m
 * @param {Count} counts
 */
function sharesCard(m, counts) {
  const loads = (counts.groups ?? []).map((g) => ({ ...g, name: g.kind ?? "" }));
  /** @type {import("../shares.js").Chart<import("../shares.js").Load>} */
  const chart = {
    label: "Shares",
    name: ["Kind", (l) => kindLink(l.name), "who"],
    figures: [
      ["Owns", (l) => h("a", { href: href("identity", { q: l.name, member: m.name }) }, count(l.count)), "number"],
      ["Its share", (l) => (l.share === undefined ? "–" : count(l.share)), "number optional"],
    ],
    whyNoShare: () => whyNoShare(m),
  };
  return card(
    "Placements by kind",
    loads.length > 0 ? shareChart(chart, loads) : empty("It hosts no kind that you may see."),
    note("The line marks one share: what it would own if the members were even, by weight."),
  );
}
