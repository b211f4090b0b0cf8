// Opens the page that the address names, and shows how fresh its data is.

import { getJSON, proxied, serverName } from "./api.js";
import { h, patch } from "./dom.js";
import { Feed, changes, isStale, notify } from "./feed.js";
import { clock, duration, seconds, sentence } from "./format.js";
import { metricsLoader } from "./metrics.js";
import { openAlarms } from "./pages/alarms.js";
import { openBlocks } from "./pages/blocks.js";
import { openEvents } from "./pages/events.js";
import { openIdentity } from "./pages/identity.js";
import { openKind } from "./pages/kind.js";
import { openKinds } from "./pages/kinds.js";
import { openLocks } from "./pages/locks.js";
import { openMember } from "./pages/member.js";
import { openMembers } from "./pages/members.js";
import { openOverview } from "./pages/overview.js";
import { describeFallback, lacksLeader } from "./stale.js";
import { currentVisit, restorePlace, savePlace } from "./visits.js";
import { consoleLink, href } from "./widgets.js";

/** @import {Source} from "./feed.js" */

/**
 * What a page gets when it opens.
 * @typedef {object} Context
 * @property {HTMLElement} root where the page adds its elements
 * @property {URLSearchParams} params
 * @property {AbortSignal} signal aborted when the page closes
 * @property {import("./visits.js").Visit} visit
 * @property {Feed<import("./types.js").Status>} status
 * @property {Feed<import("./types.js").Server[] | undefined>} ownView the servers as this one sees them, while there is no status
 * @property {Feed<import("./metrics.js").Point[]>} metrics
 */

/**
 * An open page.
 * @typedef {object} Page
 * @property {Source[]} sources
 * @property {() => void} render runs after each change of a source
 * @property {{started: string, busy: boolean}} [search] a page that has one is not live, because the results are not refreshed
 * @property {boolean} [explainsOutage] whether the page itself says why the cluster has no status
 */

/**
 * A page with a parent has no link of its own in the header.
 * @type {{path: string, title: string, open: (context: Context) => Page, parent?: string}[]}
 */
const pages = [
  { path: "overview", title: "Overview", open: openOverview },
  { path: "members", title: "Members", open: openMembers },
  { path: "member", title: "Member", open: openMember, parent: "members" },
  { path: "kinds", title: "Kinds", open: openKinds },
  { path: "kind", title: "Kind", open: openKind, parent: "kinds" },
  { path: "identity", title: "Identity", open: openIdentity },
  { path: "alarms", title: "Alarms", open: openAlarms },
  { path: "locks", title: "Locks", open: openLocks },
  { path: "blocks", title: "Blocks", open: openBlocks },
  { path: "events", title: "Events", open: openEvents },
];

/** @param {string} selector */
const find = (selector) => /** @type {HTMLElement} */ (document.querySelector(selector));

// These run on every page, so that the plots have no gap and the other servers are known.
const forever = new AbortController().signal;
/** @type {Context["status"]} */
const status = new Feed((signal) => getJSON("v1/cluster", signal), forever);
const metrics = new Feed(metricsLoader(), forever);
/** @type {Context["ownView"]} */
const ownView = new Feed(async (signal) => {
  if (status.value && !status.error) return undefined;
  return /** @type {{servers?: import("./types.js").Server[]}} */ (await getJSON("v1/server?listServers=true", signal)).servers;
}, forever);

/** @type {(Page & {path: string, visit: Context["visit"], close: () => void}) | undefined} */
let current;
// The ID of the control that had the focus before the page was opened again.
let focusAgain = "";

function navigate() {
  const [, path, search] = /^#?\/?([^?]*)(.*)$/s.exec(location.hash) ?? [];
  const page = pages.find((p) => p.path === path) ?? pages[0];
  const previous = current;
  const focused = document.activeElement?.id;
  if (previous) savePlace(previous.visit);
  previous?.close();

  const params = new URLSearchParams(search);
  document.title = [page.parent && params.get("name"), page.title, "berth"].filter(Boolean).join(" · ");
  const section = page.parent ?? page.path;
  patch(find("nav"), pages.filter((p) => !p.parent).map((p) => h("a", { href: href(p.path), "aria-current": p.path === section && "page" }, p.title)));
  const root = find("main");
  const heading = h("h1", { tabindex: -1, class: "unseen" }, page.title);
  root.replaceChildren(heading);
  const stop = new AbortController();
  const visit = currentVisit();
  const context = { root, params, signal: stop.signal, visit, status, ownView, metrics };
  // A copy would lose the page's getters.
  current = Object.assign(page.open(context), { path: page.path, visit, close: () => stop.abort() });

  if (previous) heading.focus({ preventScroll: true });
  scrollTo({ top: 0 });
  const returns = visit.scrollY !== undefined;
  focusAgain = previous?.path === page.path && !returns ? (focused ?? "") : "";
  notify();
}

/** @param {Page} page */
const hasLoaded = ({ sources, search }) => !search?.busy && sources.every((s) => s.updated > 0 || s.error);

/** Returns the focus to the control that opened the page again, once the page has drawn it. */
function restoreFocus() {
  const control = document.getElementById(focusAgain);
  if (!control) return;
  focusAgain = "";
  if (document.activeElement === find("h1")) control.focus();
}

/**
 * How fresh a page's data is.
 * @typedef {object} Freshness
 * @property {string} tone
 * @property {string} label for the header
 * @property {string} [headline] for the banner. It has no counter, because a screen reader reads each change.
 * @property {boolean} [dimmed] whether the page shows old data
 */

/**
 * @param {Source[]} own the page's sources
 * @returns {Freshness}
 */
function freshness(own) {
  const sources = [...own, status];
  const stale = sources.filter(isStale);
  if (stale.length === 0) {
    if (sources.some((s) => s.updated === 0)) return { tone: "plain", label: "Loading" };
    return current?.search ? { tone: "plain", label: `Searched at ${current.search.started}` } : { tone: "good", label: "Live" };
  }

  const local = own.find((s) => s.fallback);
  if (local?.fallback) {
    const { age } = local.fallback.read;
    const sinceRead = (Date.now() - local.updated) / 1000;
    const label = age ? `Stale, at most ${duration(Math.ceil(seconds(age) + sinceRead))} old` : "Stale, of unknown age";
    return { tone: "bad", label, headline: describeFallback(local.fallback), dimmed: true };
  }

  // An old status says nothing about a page that has no data of its own.
  const hasData = own.some((s) => s.updated > 0);
  const times = stale.map((s) => s.updated).filter((t) => t > 0);
  if (hasData && times.length > 0) {
    const since = Math.min(...times);
    return { tone: "bad", label: `Stale for ${duration((Date.now() - since) / 1000)}`, headline: `Stale: this is the state at ${clock(since)}.`, dimmed: true };
  }
  if (current?.explainsOutage) return { tone: "bad", label: "No status" };
  if (own.some((s) => s !== status && isStale(s))) return { tone: "bad", label: "No data", headline: "Cannot load this page." };
  return { tone: "bad", label: "No status", headline: "Cannot read the cluster's status." };
}

function renderFreshness() {
  const own = current?.sources ?? [];
  const { tone, label, headline, dimmed = false } = freshness(own);
  const error = own.map((s) => s.error ?? s.fallback?.cause).find(Boolean) ?? status.error;
  patch(find("#freshness"), h("span", { class: `dot ${tone}` }), label, serverName && ` · ${serverName}`);
  document.body.classList.toggle("stale", dimmed);
  patch(find("#banner"), headline && banner(headline, error));
}

/**
 * Explains why the data is stale or missing.
 * @param {string} headline
 * @param {Source["error"] | undefined} error
 */
function banner(headline, error) {
  // The last status is from before the failure, so it counts only if this server cannot tell who responds.
  const known = error && lacksLeader(error) ? ownView.value : (ownView.value ?? status.value?.servers);
  const others = (known ?? []).filter((s) => !proxied && s.reachable && s.name !== serverName);
  const serverFailed = !error?.reason || lacksLeader(error);
  return h(
    "p",
    {},
    h("strong", {}, headline, " "),
    error ? sentence(error.reason ? `${error.reason}: ${error.message}` : error.message) : "The server has not responded since.",
    serverFailed && " Retrying.",
    serverFailed && others.length > 0 && [" Other servers:", ...others.map((s) => [" ", consoleLink(s)])],
  );
}

/** Tells the style sheet the banner's height, and uncovers the focus if the banner has grown over it. */
function keepFocusBelowBanner() {
  const { height, bottom } = find("#banner").getBoundingClientRect();
  document.documentElement.style.setProperty("--banner-height", `${height}px`);
  const link = document.querySelector("main :is(a, button, input, select):focus");
  const box = link?.getBoundingClientRect();
  if (box && box.bottom > 0 && box.top < bottom) link?.scrollIntoView({ block: "nearest" });
}

changes.addEventListener("change", () => {
  renderFreshness();
  current?.render();
  restoreFocus();
  if (current && hasLoaded(current)) restorePlace(current.visit, find("main"));
});
new ResizeObserver(keepFocusBelowBanner).observe(find("#banner"));
setInterval(() => document.hidden || notify(), 1000); // data also becomes stale while a request hangs
addEventListener("hashchange", navigate);
addEventListener("keydown", (event) => {
  const field = document.querySelector("input");
  if (event.key === "/" && field && !(event.target instanceof HTMLInputElement) && !event.ctrlKey && !event.metaKey) {
    event.preventDefault();
    field.focus();
    field.select();
  }
});
navigate();
