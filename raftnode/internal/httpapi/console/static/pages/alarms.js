// The overdue alarms and the next ones, by kind.

import { getJSON, query } from "../api.js";
import { h, patch } from "../dom.js";
import { listKinds } from "../fleet.js";
import { count, duration, plural, seconds, timestamp } from "../format.js";
import { FallbackFeed } from "../stale.js";
import { badge, card, empty, form, href, identityLink, kindLink, loading, muted, note, pager, table } from "../widgets.js";

/** @import {Context, Page} from "../main.js" */
/** @import {Alarm, Read} from "../types.js" */

/** @typedef {{alarms?: Alarm[], nextPageToken?: string, read?: Read}} AlarmPage */
/** @typedef {{kind: string, alarms: Alarm[], nextPageToken?: string}} Group the earliest alarms of a kind */
/** @typedef {{groups: Group[], unread?: string[], read?: Read}} Data */

const pageSize = 200;
// Beside other kinds, a kind shows this many overdue alarms, and as many of the next.
const previewMax = 5;
// One refresh requests the alarms of at most this many kinds separately.
const requestsMax = 20;

/** @type {import("../widgets.js").Column<Alarm>[]} */
const columns = [
  ["Identity", identityLink, "text identity"],
  ["When", when, "when"],
  ["Due", (a) => timestamp(a.due), "due"],
  ["Why it is late", delay, "text"],
];

/** @param {Alarm} a */
function when({ overdue, due }) {
  if (overdue) return [badge("overdue"), ` by ${duration(Math.ceil(seconds(overdue)))}`];
  return `in ${duration(Math.ceil((Date.parse(due) - Date.now()) / 1000))}`;
}

/** @param {Alarm} a */
function delay({ waitsFor, failures, lastFailure }) {
  const failed = failures ? h("small", { class: "failure" }, `${plural(failures, "failure")} in a row, the last: `, h("bdi", {}, lastFailure)) : null;
  return [waitsFor && h("bdi", {}, `Waiting for ${waitsFor}`), failed];
}

/**
 * Shows the earliest alarms of each kind, or a page of those of the parameter kind.
 * @param {Context} context
 * @returns {Page}
 */
export function openAlarms({ root, params, signal, status }) {
  const body = h("div", { class: "data" });
  root.append(form("alarms", params, [{ name: "kind", label: "Only this kind", hint: "all kinds" }], "Filter"), body);
  const kind = params.get("kind") ?? "";
  const feed = new FallbackFeed((level) => load(kind, params.get("page") ?? "", level, signal), signal, status);
  return { sources: [feed], render: () => patch(body, feed.value ? draw(feed.value, params) : loading(feed)) };
}

/**
 * @param {string} only a kind, or "" for all
 * @param {string} pageToken
 * @param {string} level
 * @param {AbortSignal} signal
 * @returns {Promise<Data>}
 */
async function load(only, pageToken, level, signal) {
  /** @type {(kind: string) => Promise<AlarmPage>} */
  const list = (kind) => getJSON(`v1/alarms${query({ kind, pageSize, pageToken, level })}`, signal);
  const { alarms = [], nextPageToken, read } = await list(only);
  if (only) return { groups: alarms.length > 0 ? [{ kind: only, alarms, nextPageToken }] : [], read };

  const groups = [...new Set(alarms.map((a) => a.kind))].map((kind) => ({ kind, alarms: alarms.filter((a) => a.kind === kind) }));
  const truncated = nextPageToken && groups.pop();
  if (!truncated) return { groups, read };

  // The list is sorted by kind first, so a kind with many alarms would hide all later kinds.
  const { kinds } = await listKinds(level, signal);
  const later = [truncated.kind, ...kinds.map((k) => k.name).filter((name) => name > truncated.kind)];
  const others = await Promise.all(later.slice(0, requestsMax).map(async (kind) => ({ kind, alarms: [], ...(await list(kind)) })));
  return { groups: [...groups, ...others.filter((g) => g.alarms.length > 0)], unread: later.slice(requestsMax), read };
}

/**
 * @param {Data} data
 * @param {URLSearchParams} params
 */
function draw({ groups, unread = [] }, params) {
  if (groups.length === 0) return empty(params.get("kind") ? "No identity of this kind has an alarm." : "No identity has an alarm.");
  if (params.get("kind")) {
    const [group] = groups;
    const title = params.get("page") ? [kindLink(group.kind), muted(" later alarms")] : heading(group);
    return card(title, table(`Alarms of ${group.kind}`, columns, group.alarms), pager("alarms", params, group.nextPageToken));
  }
  const overdueFirst = groups.toSorted((a, b) => Number(!a.alarms[0].overdue) - Number(!b.alarms[0].overdue));
  const links = unread.slice(0, pageSize).map((kind) => [" ", h("a", { href: href("alarms", { kind }) }, kind)]);
  return [...overdueFirst.map(preview), unread.length > 0 && note(`${plural(unread.length, "more kind")} may have alarms:`, links)];
}

/** @param {Group} group */
function heading({ kind, alarms, nextPageToken }) {
  const overdue = alarms.filter((a) => a.overdue).length;
  const moreOverdue = nextPageToken && overdue === alarms.length;
  const total = `${nextPageToken ? "more than " : ""}${plural(alarms.length, "alarm")}`;
  return [kindLink(kind), " ", muted(total), " ", overdue > 0 && badge(`${moreOverdue ? "at least " : ""}${count(overdue)} overdue`)];
}

/** @param {Group} group */
function preview(group) {
  const { kind, alarms, nextPageToken } = group;
  const shown = [...alarms.filter((a) => a.overdue).slice(0, previewMax), ...alarms.filter((a) => !a.overdue).slice(0, previewMax)];
  const link = h("a", { href: href("alarms", { kind }) }, `All alarms of ${kind}`);
  return card(heading(group), table(`Alarms of ${kind}`, columns, shown), (shown.length < alarms.length || nextPageToken) && h("p", { class: "pager" }, link));
}
