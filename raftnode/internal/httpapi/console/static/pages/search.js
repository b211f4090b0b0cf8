// Searches the placements. A search runs once and is not refreshed, because it scans the index.

import { asApiError, getJSON, query } from "../api.js";
import { h, patch } from "../dom.js";
import { countPlacements, readPages } from "../fleet.js";
import { byName, clock, count, plural, sentence } from "../format.js";
import { currentOrStale, describeFallback } from "../stale.js";
import { badge, empty, href, identityLink, memberLink, note, table, userText } from "../widgets.js";

/** @import {Placement, Read} from "../types.js" */
/** @import {Fallback} from "../stale.js" */

const pageSize = 50;
const rowsMax = 1000;
// One call scans at most 100,000 placements. After this many calls, the search waits for the user.
const callsMax = 25;

/** @type {import("../widgets.js").Column<Placement>[]} */
const columns = [
  ["Identity", identityLink, "grow"],
  ["Phase", (p) => badge(p.phase)],
  ["Owner", (p) => memberLink(p.member), "nowrap"],
  ["Epoch", (p) => p.epoch, "number"],
];

/**
 * Decides what text means: a kind with the start of a key, a kind, or the start of a key of any
 * kind. similar is a kind that differs from the one in text only in letter case.
 * @param {string} text
 * @param {{name: string}[]} kinds
 * @returns {{kind?: string, prefix?: string, similar?: string}}
 */
function interpret(text, kinds) {
  if (!text) return {};
  const [, first, rest] = /^([^/]*)(?:\/(.*))?$/s.exec(text) ?? [];
  if (kinds.some((k) => k.name === first)) return { kind: first, prefix: rest };
  const similar = kinds.find((k) => k.name.toLowerCase() === first.toLowerCase())?.name;
  return first && rest !== undefined ? { kind: first, prefix: rest, similar } : { prefix: text, similar };
}

/** @typedef {{n: number, atLeast?: boolean}} Total */

/**
 * Counts all matches. Kept identities have no call for that, but their list needs no scan.
 * @param {Parameters<typeof countPlacements>[0]} filter
 * @param {boolean} kept
 * @param {AbortSignal} signal
 * @returns {Promise<Total>}
 */
async function countMatches(filter, kept, signal) {
  if (!kept) {
    const counts = await countPlacements(filter, signal);
    return { n: counts.count };
  }
  /** @type {{pages: {kept?: object[], nextPageToken?: string}[], more: boolean}} */
  const { pages, more } = await readPages("v1/kept", filter, signal);
  return { n: pages.reduce((sum, p) => sum + (p.kept?.length ?? 0), 0), atLeast: more };
}

/**
 * Starts a search, and returns the element that shows its results.
 * @param {string} text
 * @param {URLSearchParams} params
 * @param {AbortSignal} signal
 */
export function startSearch(text, params, signal) {
  const results = h("div");
  const button = h("button", { hidden: true }, "Search further");
  const started = clock(Date.now());
  /** @type {Placement[]} */
  const found = [];
  /** @type {ReturnType<typeof interpret> | undefined} */
  let meaning;
  /** @type {Fallback | undefined} */
  let fallback;
  let pageToken = "";
  let busy = false;
  let failed = false;
  /** @type {Promise<Total | undefined> | undefined} */
  let counting;
  /** @type {Total | undefined} */
  let total;

  async function scan() {
    if (!meaning) {
      /** @type {{kinds?: {name: string}[], read?: Read, fallback?: Fallback}} */
      const list = await currentOrStale((level) => getJSON(`v1/kinds${query({ level })}`, signal));
      meaning = interpret(text, list.kinds ?? []);
      fallback = list.fallback;
    }
    // A page token is valid only at the level that issued it, so a search keeps its first level.
    const level = fallback ? "stale" : "leader";
    const kept = params.get("phase") === "kept"; // these have a list of their own, which includes those without an owner
    const filter = { kind: meaning.kind, prefix: meaning.prefix, member: params.get("member") ?? "", phase: kept ? "" : (params.get("phase") ?? "") };
    const wanted = found.length + pageSize;
    for (let i = 0; i === 0 || (pageToken && i < callsMax && found.length < wanted); i++) {
      /** @type {{placements?: Placement[], kept?: {placement: Placement}[], nextPageToken?: string}} */
      const page = await getJSON(`v1/${kept ? "kept" : "placements"}${query({ ...filter, pageSize: wanted - found.length, pageToken, level })}`, signal);
      found.push(...(page.placements ?? page.kept?.map((k) => k.placement) ?? []));
      found.sort((a, b) => byName(a.kind, b.kind) || byName(a.key, b.key));
      pageToken = page.nextPageToken ?? "";
      show("");
      if (!pageToken) break;
      counting ??= countMatches({ ...filter, level }, kept, signal).catch(() => undefined); // the rows are useful without it
      total = await counting;
      if (total?.n === 0) pageToken = "";
    }
  }

  /** Says how many placements match, and how many of them are shown. */
  function summary() {
    if (!pageToken && !failed) return `${plural(found.length, "placement")} in all, at ${started}.`;
    if (!total) return `${plural(found.length, "placement")} so far, at ${started}.${busy ? "" : " The server did not count them all."}`;
    const all = `${total.atLeast ? "more than " : ""}${plural(Math.max(total.n, found.length), "placement")}`;
    return `${count(found.length)} of ${all} in all, at ${started}. The others may sort between these.`;
  }

  async function searchFurther() {
    if (busy) return;
    busy = true;
    show("");
    const problem = await scan().then(
      () => "",
      (error) => {
        pageToken = "";
        failed = true;
        return `The search failed. ${sentence(asApiError(error).message)}`;
      },
    );
    busy = false;
    show(problem);
  }

  /** @param {string} problem */
  function show(problem) {
    const similar = meaning?.similar && meaning.similar + text.slice(meaning.similar.length);
    const nothing = busy ? "Searching…" : pageToken ? "No match so far. Part of the placements is still to be searched." : "No placement matches.";
    patch(
      results,
      h("h2", {}, text ? ["Placements that match ", userText(text)] : "Placements"),
      fallback && h("p", { class: "problem" }, describeFallback(fallback)),
      (found.length > 0 || Boolean(total?.n)) && note(summary()),
      found.length > 0 ? table("Placements", columns, found) : !problem && empty(nothing),
      problem && h("p", { class: "problem", role: "alert" }, problem),
      similar && note("Letter case matters. Did you mean ", h("a", { href: href("identity", { q: similar }) }, userText(similar)), "?"),
    );
    button.hidden = !pageToken || found.length >= rowsMax;
  }

  button.addEventListener("click", searchFurther);
  void searchFurther();
  return h("section", { class: "card" }, results, button);
}
