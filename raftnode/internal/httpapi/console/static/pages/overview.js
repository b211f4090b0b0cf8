// The overview: a verdict, expired members, totals, the servers, plots and the busiest callers.

import { serverName } from "../api.js";
import { h, patch } from "../dom.js";
import { Feed, isStale } from "../feed.js";
import { age, compact, count, duration, plural, seconds, sentence } from "../format.js";
import { drawPlot } from "../plot.js";
import { address, badge, card, consoleLink, href, muted, note, table, userText, verdictLine } from "../widgets.js";
import { expiredCard, loadExpiries } from "./expired.js";
import { loadLockWait, notesCard } from "./notes.js";

/** @import {Context, Page} from "../main.js" */
/** @import {CallerRate, Server, Status} from "../types.js" */

// A removal normally waits for at most one read lease, which is 3 s by default.
const slowRemovalSeconds = 10;

/**
 * @param {Context} context
 * @returns {Page}
 */
export function openOverview({ root, signal, status, ownView, metrics }) {
  const line = root.appendChild(h("div", { role: "status" }));
  const own = root.appendChild(h("div", { class: "live" })); // not dimmed while the status is stale
  const body = root.appendChild(h("div", { class: "data" }));
  const lockWait = new Feed(() => loadLockWait(status.value, signal), signal);
  const expiries = new Feed(() => loadExpiries(signal), signal);
  return {
    sources: [status, metrics],
    get explainsOutage() {
      return outage(status) !== undefined;
    },
    render() {
      const points = metrics.value ?? [];
      const [tone, word, detail] = verdict(status, !isStale(metrics) && (points.at(-1)?.values.shed ?? 0) > 0);
      patch(line, verdictLine(tone, word, detail));
      const s = status.value;
      const fallback = status.error && !isStale(ownView) && ownView.value;
      patch(own, fallback && card(["Servers ", muted(`as ${serverName} sees them`)], serverTable(fallback, `From ${serverName}`)));
      const drawn = h("div", { class: "plots" }, plots().map((plot) => drawPlot(plot, points)));
      const findings = s && [warnings(s), expiredCard(expiries), notesCard(s, lockWait.value)];
      patch(body, findings, s && totals(s), s && !fallback && servers(s), drawn, s && !fallback && callers(s));
    },
  };
}

/**
 * Says what the cluster lacks, if that is why it has no status.
 * @param {Context["status"]} status
 * @returns {[word: string, detail: string] | undefined}
 */
function outage({ error }) {
  if (error?.reason === "NO_QUORUM") return ["No quorum", `${serverName} cannot reach a majority of the servers.`];
  if (error?.reason === "NO_LEADER") return ["No leader", `${serverName} has no contact with a leader.`];
  return undefined;
}

/**
 * Judges the cluster. Without a fresh status it never claims that the cluster is healthy.
 * @param {Context["status"]} status
 * @param {boolean} shedding
 * @returns {[tone: string, word: string, detail: string]}
 */
function verdict(status, shedding) {
  const s = status.value;
  const lacking = outage(status);
  if (lacking) return ["bad", ...lacking];
  if (isStale(status)) return ["plain", "Unknown", "The console cannot read the cluster's status."];
  if (!s) return ["plain", "Loading", ""];
  const problems = [...(s.problems ?? [])];
  if (seconds(s.hold?.waited) > slowRemovalSeconds) problems.push(`removals are waiting for ${s.hold?.server ?? "read leases to expire"}`);
  if (shedding) problems.push(`${serverName} is rejecting calls as overloaded`);
  if (problems.length > 0) {
    const detail = `${sentence(problems.join("; "))} The leader is ${s.leader}.`;
    return s.healthy ? ["warn", "Degraded", detail] : ["bad", "Unhealthy", detail];
  }
  if (s.warnings) return ["warn", "Needs attention", `The servers are healthy, but the cluster has ${plural(s.warnings.length, "warning")}.`];
  return ["good", "Healthy", `${s.leader} leads ${plural(s.servers.length, "server")}, and none has a problem.`];
}

/** The page that has the details of a warning, by its code. */
const warningPages = new Map([["KIND_WITHOUT_MEMBERS", "kinds"], ["FAILING_REQUESTS", "kinds"], ["AUTOMATIC_BLOCKS", "blocks"]]);

/** @param {Status} s */
function warnings(s) {
  const items = s.warnings?.map(({ code, message, kind }) => {
    const page = warningPages.get(code);
    return h("li", {}, sentence(message), page && [" ", h("a", { href: href(kind && page === "kinds" ? "kind" : page, { name: kind }) }, "Details")]);
  });
  return items && card("Warnings", h("ul", { class: "warnings" }, items));
}

/** @param {Status} s */
function totals(s) {
  /** @type {(label: string, value: string | number | undefined, detail: string, link: string) => Node} */
  const tile = (label, value, detail, link) => h("a", { class: "card tile", href: link }, h("span", {}, label), h("b", {}, count(value)), muted(detail));
  return h(
    "div",
    { class: "tiles" },
    tile("Settled placements", s.settled, s.placementsMax ? `of at most ${count(s.placementsMax)}` : "confirmed by their owners", href("identity")),
    tile("Pending placements", s.pending, "being activated", href("identity", { phase: "pending" })),
    s.kept ? tile("Kept running", s.kept, `${count(s.keptUnsettled)} without a settled owner`, href("identity", { phase: "kept" })) : null,
    tile("Live members", s.membersLive, `${count(s.membersDraining)} draining`, href("members")),
    Number(s.alarms) > 0 && tile("Alarms", s.alarms, "scheduled wake-ups", href("alarms")),
    tile("Locks in use", s.locks, plural(s.sessions, "open session"), href("locks")),
  );
}

/** @returns {import("../plot.js").Plot[]} */
function plots() {
  const scope = `on ${serverName || "this server"}`;
  const rate = { format: compact, least: 2 };
  const latency = { format: duration, least: 0.001 };
  return [
    { title: "Writes per second", scope: "whole cluster", lines: [["commands", "commands"]], ...rate },
    { title: "Calls per second", scope, lines: [["lookups", "lookup"], ["places", "place"], ["locks", "lock"], ["shed", "shed"]], ...rate },
    { title: "Failed requests per second", scope, lines: [["failedLookups", "lookup"], ["failedPlaces", "place"], ["failedOthers", "other"]], ...rate },
    { title: "Call latency, 99th percentile", scope, lines: [["lookupLatency", "lookup"], ["placeLatency", "place"]], ...latency },
    { title: "Disk write latency", scope, lines: [["diskMedian", "median"], ["diskLatency", "99th percentile"]], ...latency },
  ];
}

/**
 * @param {Server[]} list
 * @param {string} from the heading of the column that says which servers respond
 */
function serverTable(list, from) {
  /** @type {import("../widgets.js").Column<Server>[]} */
  const columns = [
    ["Server", (x) => (x.name === serverName ? [userText(x.name), muted(" (this one)")] : consoleLink(x)), "nowrap"],
    ["Role", (x) => badge(x.role)],
    [from, (x) => badge(x.reachable ? "reachable" : "unreachable")],
    ["Log index", (x) => (x.reachable ? count(x.index) : "–"), "number"],
    ["Behind", (x) => (x.reachable ? count(x.behind) : "–"), "number"],
    ["gRPC address", (x) => address(x.grpcAddress), "nowrap address"],
    ["Version", (x) => userText(x.version), "nowrap version"],
  ];
  return table("Servers", columns, list);
}

/** @param {Status} s */
function servers(s) {
  const recovery = s.generation !== undefined && ` Generation ${s.generation}. ${backupText(s)}`;
  return card("Servers", serverTable(s.servers, "From the leader"), note("Cluster ", userText(s.cluster), `, term ${s.term}.`, recovery, featureLevel(s)));
}

/**
 * Describes the last backup as berth status does. Only the server that sent a backup knows of it.
 * @param {Status} s
 */
function backupText(s) {
  if (s.lastBackup) return `Last backup ${age(s.lastBackup)} ago.`;
  return s.servers.every((x) => x.reachable) ? "No backup." : "Last backup unknown.";
}

/**
 * Describes the feature level, and what finalizing an upgrade would do.
 * @param {Status} s
 */
function featureLevel({ featureLevel: level, pendingUpgrade: pending }) {
  if (!level) return "";
  if (!pending) return ` Feature level ${level}.`;
  const next = pending.waitsFor?.length
    ? `Level ${pending.featureLevel} waits for an upgrade of ${pending.waitsFor.join(", ")}.`
    : `The command "berth upgrade finalize" raises it to ${pending.featureLevel} and rules out a downgrade.`;
  return ` Feature level ${level}. ${next}${pending.enables?.length ? ` Finalizing would enable: ${pending.enables.join(", ")}.` : ""}`;
}

/** @param {Status} s */
function callers({ busiestCallers: list }) {
  /** @type {import("../widgets.js").Column<CallerRate>[]} */
  const columns = [
    ["Caller", (x) => userText(x.caller)],
    ["Method", (x) => x.method],
    ["Requests per second", (x) => x.perSecond.toFixed(1), "number"],
  ];
  return list && card("Busiest callers", table("Busiest callers", columns, list), note("On the reachable servers, in the past minute."));
}
