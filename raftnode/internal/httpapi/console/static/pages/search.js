// Searches the placements. A search runs once and is not refreshed, because it scans the index.

import { asApiError } from "../api.js";
import { h, patch } from "../dom.js";
import { notify } from "../feed.js";
import { showsFocus } from "../focus.js";
import { byName, count, plural, sentence, words } from "../format.js";
import { describeFallback } from "../stale.js";
import { badge, empty, href, identityLink, memberLink, note, table, userText } from "../widgets.js";
import { Matches, firstPart, interpret, rowsMax } from "./matches.js";

/** @import {Placement} from "../types.js" */

const narrowing = `The console shows at most ${count(rowsMax)} matches. To narrow the search, type more of the key, or choose an owner or a state. berth list shows all.`;

/** @type {import("../widgets.js").Column<Placement>[]} */
const columns = [
  ["Identity", identityLink, "grow"],
  ["Phase", (p) => badge(p.phase)],
  ["Owner", (p) => memberLink(p.member), "nowrap"],
  ["Epoch", (p) => p.epoch, "number"],
];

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
  // It takes the button's place and its focus after the last page.
  const end = h("p", { class: "note end", tabindex: -1, hidden: true });
  let matches = new Matches(text, params, signal);
  /** @type {Placement | undefined} the current state of the identity that the text names */
  let followed;
  let pagesRead = 0;
  let busy = false;
  let problem = "";

  /**
   * Reads further pages. A list ends after a minute without a request, or with its server. Then a new
   * one is read from its start, and replaces the rows.
   * @param {number} pages
   */
  async function read(pages) {
    try {
      await matches.read(pages, show);
    } catch (error) {
      if (asApiError(error).reason !== "INDEX_COMPACTED") throw error;
      const renewed = new Matches(text, params, signal);
      await renewed.read(pagesRead + pages);
      matches = renewed;
    }
    pagesRead += pages;
    visit.searchPages = pagesRead;
  }

  const isStarting = () => busy && pagesRead === 0;

  /** Returns the rows. That of the followed identity agrees with its card, which is refreshed. */
  function currentRows() {
    const p = followed;
    const { found, pageToken } = matches;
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
    const { pageToken, started, total } = matches;
    if (!pageToken && !problem) return `${plural(shown, "placement")} in all, at ${started}.`;
    if (!total) return `${plural(shown, "placement")} so far, at ${started}.${busy ? "" : " The server did not count them all."}`;
    const all = `${total.atLeast ? "more than " : ""}${plural(Math.max(total.n, shown), "placement")}`;
    return `${count(shown)} of ${all} in all, at ${started}. The others may sort between these.`;
  }

  /** @param {number} pages */
  async function load(pages) {
    busy = true;
    problem = "";
    show();
    try {
      await read(pages);
    } catch (error) {
      problem = `The search failed. ${sentence(asApiError(error).message)}`;
    }
    busy = false;
    show();
    notify();
  }

  function show() {
    const { fallback, pageToken, total } = matches;
    const rows = currentRows();
    const nothing = busy ? "Searching…" : pageToken ? "No match so far. Part of the placements is still to be searched." : "No placement matches.";
    const buttonWasShown = showsFocus(button);
    patch(
      results,
      h("h2", {}, text ? ["Placements that match ", userText(text)] : "Placements"),
      fallback && h("p", { class: "problem" }, describeFallback(fallback)),
      (rows.length > 0 || Boolean(total?.n)) && note(summary(rows.length), (total?.n ?? 0) > rowsMax && ` ${narrowing}`),
      followed?.phase === "ABSENT" && rows.length > 0 && matches.meaning?.kind && note(identityLink(followed), " itself has no owner."),
      rows.length > 0 ? table("Placements", columns, rows) : !problem && empty(nothing),
      problem && h("p", { class: "problem", role: "alert" }, problem),
      matches.meaning && alternatives(text, params, matches.kinds),
    );
    if (!isStarting()) showButtonOrEnd();
    if (buttonWasShown) document.activeElement?.scrollIntoView({ block: "nearest" }); // new rows push it down
  }

  function showButtonOrEnd() {
    const canContinue = matches.pageToken !== "" && matches.found.length < rowsMax;
    if (!canContinue && !button.hidden) {
      patch(end, matches.pageToken ? narrowing : "There are no more matches.");
      end.hidden = false;
      if (document.activeElement === button) end.focus({ preventScroll: true });
    }
    button.hidden = !canContinue;
  }

  button.addEventListener("click", () => busy || void load(1));
  void load(visit.searchPages ?? 1);

  return {
    element: h("section", { class: "card search" }, results, button, end),
    get started() {
      return matches.started;
    },
    get busy() {
      return busy;
    },
    /** Whether the text begins with an existing kind. */
    get namesKind() {
      return matches.meaning?.kind !== undefined;
    },
    /** Whether the search has shown rows, or may show its first ones at any moment. */
    get expectsRows() {
      return currentRows().length > 0 || isStarting();
    },
    /** @param {Placement} placement */
    follow(placement) {
      if (placement === followed) return;
      followed = placement;
      show();
    },
  };
}
