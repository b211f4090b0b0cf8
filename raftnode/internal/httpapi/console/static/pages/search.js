// Searches the placements. A search runs once and is not refreshed, because it scans the index.

import { asApiError, getJSON, query } from "../api.js";
import { h, patch } from "../dom.js";
import { notify } from "../feed.js";
import { countPlacements, listKinds, readPages } from "../fleet.js";
import { byName, clock, count, plural, sentence, words } from "../format.js";
import { currentOrStale, describeFallback } from "../stale.js";
import { badge, empty, href, identityLink, memberLink, note, table, userText } from "../widgets.js";

/** @import {Placement} from "../types.js" */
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
 * kind. A key may contain slashes, so only the name of an existing kind counts as a kind.
 * @param {string} text
 * @param {{name: string}[]} kinds
 * @returns {{kind?: string, prefix?: string}}
 */
function interpret(text, kinds) {
  const first = firstPart(text);
  return kinds.some((k) => k.name === first) ? { kind: first, prefix: text.slice(first.length + 1) } : { prefix: text };
}

/** @param {string} text */
const firstPart = (text) => text.split("/")[0];

/**
 * Returns text without spaces around it, and with its kind in the right letter case.
 * @param {string} text
 * @param {{name: string}[]} kinds
 */
function corrected(text, kinds) {
  const trimmed = text.trim();
  const first = firstPart(trimmed);
  const kind = kinds.find((k) => k.name === first) ?? kinds.find((k) => k.name.toLowerCase() === first.toLowerCase());
  return (kind?.name ?? first) + trimmed.slice(first.length);
}

/**
 * Says how the text was read, and links to the searches that the user may have meant instead.
 * @param {string} text
 * @param {URLSearchParams} params
 * @param {{name: string}[]} kinds
 */
function alternatives(text, params, kinds) {
  /** @param {Record<string, string>} changes */
  const link = (changes) => href("identity", { member: params.get("member") ?? "", phase: params.get("phase") ?? "", ...changes });
  if (params.has("in")) return note("These are the keys of all kinds that start with this text.");
  const { kind } = interpret(text, kinds);
  const similar = corrected(text, kinds);
  const first = firstPart(text);
  return [
    kind && note("This search covers the kind ", userText(kind), ". ", h("a", { href: link({ q: text, in: "keys" }) }, "Search the keys of all kinds")),
    !kind && first && first !== text && note("There is no kind ", userText(first), " that you may see, so this search covers the keys of all kinds."),
    similar && similar !== text && note("Spaces and letter case matter. Did you mean ", h("a", { href: link({ q: similar }) }, userText(similar)), "?"),
  ];
}

/** @type {(a: Placement, b: Placement) => number} */
const byIdentity = (a, b) => byName(a.kind, b.kind) || byName(a.key, b.key);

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
 * Starts a search. After Back or Forward, it loads as many pages as that visit had.
 * @param {string} text
 * @param {URLSearchParams} params
 * @param {import("../visits.js").Visit} visit
 * @param {AbortSignal} signal
 */
export function startSearch(text, params, visit, signal) {
  const results = h("div");
  const button = h("button", { hidden: true }, "Search further");
  const started = clock(Date.now());
  /** @type {Placement[]} */
  const found = [];
  /** @type {Placement | undefined} the current state of the identity that the text names */
  let followed;
  /** @type {{name: string}[]} */
  let kinds = [];
  /** @type {ReturnType<typeof interpret> | undefined} */
  let meaning;
  /** @type {Fallback | undefined} */
  let fallback;
  let pageToken = "";
  let busy = false;
  let problem = "";
  /** @type {Promise<Total | undefined> | undefined} */
  let counting;
  /** @type {Total | undefined} */
  let total;

  /** @param {number} pages */
  async function scan(pages) {
    if (!meaning) {
      const list = await currentOrStale((level) => listKinds(level, signal));
      kinds = list.kinds;
      meaning = params.has("in") ? { prefix: text } : interpret(text, kinds);
      fallback = list.fallback;
    }
    // A page token is valid only at the level that issued it, so a search keeps its first level.
    const level = fallback ? "stale" : "leader";
    const kept = params.get("phase") === "kept"; // these have a list of their own, which includes those without an owner
    const filter = { kind: meaning.kind, prefix: meaning.prefix, member: params.get("member") ?? "", phase: kept ? "" : (params.get("phase") ?? "") };
    const wanted = Math.min(found.length + pages * pageSize, rowsMax);
    for (let i = 0; i === 0 || (pageToken && i < pages * callsMax && found.length < wanted); i++) {
      /** @type {{placements?: Placement[], kept?: {placement: Placement}[], nextPageToken?: string}} */
      const page = await getJSON(`v1/${kept ? "kept" : "placements"}${query({ ...filter, pageSize: wanted - found.length, pageToken, level })}`, signal);
      found.push(...(page.placements ?? page.kept?.map((k) => k.placement) ?? []));
      pageToken = page.nextPageToken ?? "";
      show();
      if (!pageToken) break;
      counting ??= countMatches({ ...filter, level }, kept, signal).catch(() => undefined); // the rows are useful without it
      total = await counting;
      if (total?.n === 0) pageToken = "";
    }
  }

  /** Returns the rows. That of the followed identity agrees with its card, which is refreshed. */
  function currentRows() {
    const p = followed;
    if (!p) return found.toSorted(byIdentity);
    const others = found.filter((row) => row.kind !== p.kind || row.key !== p.key);
    const wasFound = others.length < found.length;
    const [member, phase] = [params.get("member"), params.get("phase")];
    const isComplete = !busy && !pageToken && !problem;
    const hasOwner = !member || member === p.member;
    const hasPhase = phase === "kept" ? wasFound : p.phase !== "ABSENT" && (!phase || phase === words(p.phase));
    const belongs = hasOwner && hasPhase && (wasFound || isComplete);
    return (belongs ? [...others, p] : others).sort(byIdentity);
  }

  /**
   * Says how many placements match, and how many of them are shown.
   * @param {number} shown
   */
  function summary(shown) {
    if (!pageToken && !problem) return `${plural(shown, "placement")} in all, at ${started}.`;
    if (!total) return `${plural(shown, "placement")} so far, at ${started}.${busy ? "" : " The server did not count them all."}`;
    const all = `${total.atLeast ? "more than " : ""}${plural(Math.max(total.n, shown), "placement")}`;
    return `${count(shown)} of ${all} in all, at ${started}. The others may sort between these.`;
  }

  /** @param {number} pages */
  async function load(pages) {
    busy = true;
    show();
    try {
      await scan(pages);
    } catch (error) {
      pageToken = "";
      problem = `The search failed. ${sentence(asApiError(error).message)}`;
    }
    busy = false;
    show();
    notify();
  }

  function show() {
    const rows = currentRows();
    const nothing = busy ? "Searching…" : pageToken ? "No match so far. Part of the placements is still to be searched." : "No placement matches.";
    patch(
      results,
      h("h2", {}, text ? ["Placements that match ", userText(text)] : "Placements"),
      fallback && h("p", { class: "problem" }, describeFallback(fallback)),
      (rows.length > 0 || Boolean(total?.n)) && note(summary(rows.length)),
      rows.length > 0 ? table("Placements", columns, rows) : !problem && empty(nothing),
      problem && h("p", { class: "problem", role: "alert" }, problem),
      meaning && alternatives(text, params, kinds),
    );
    button.hidden = !pageToken || found.length >= rowsMax;
  }

  button.addEventListener("click", () => {
    if (busy) return;
    visit.searchPages = (visit.searchPages ?? 1) + 1;
    void load(1);
  });
  void load(visit.searchPages ?? 1);

  return {
    element: h("section", { class: "card" }, results, button),
    started,
    get busy() {
      return busy;
    },
    /** Whether the text begins with an existing kind. */
    get namesKind() {
      return meaning?.kind !== undefined;
    },
    /** @param {Placement} placement */
    follow(placement) {
      if (placement === followed) return;
      followed = placement;
      show();
    },
  };
}
