// Reads the placements that match a search, page by page. search.js shows them.

import { getJSON, query } from "../api.js";
import { countPlacements, listKinds, readPages } from "../fleet.js";
import { clock } from "../format.js";
import { currentOrStale } from "../stale.js";

/** @import {Placement} from "../types.js" */

const pageSize = 50;
export const rowsMax = 1000;
// One call scans at most 100,000 placements. After this many calls, the search waits for the user.
const callsMax = 25;

/** @typedef {{n: number, atLeast?: boolean}} Total */

/** @param {string} text */
export const firstPart = (text) => text.split("/")[0];

/**
 * Decides what text means: a kind with the start of a key, a kind, or the start of a key of any
 * kind. A key may contain slashes, so only the name of an existing kind counts as a kind.
 * @param {string} text
 * @param {{name: string}[]} kinds
 * @returns {{kind?: string, prefix?: string}}
 */
export function interpret(text, kinds) {
  const first = firstPart(text);
  return kinds.some((k) => k.name === first) ? { kind: first, prefix: text.slice(first.length + 1) } : { prefix: text };
}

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

/** The matches of one list of the API. */
export class Matches {
  started = clock(Date.now());
  /** @type {Placement[]} */
  found = [];
  /** @type {{name: string}[]} */
  kinds = [];
  /** @type {ReturnType<typeof interpret> | undefined} */
  meaning;
  /** @type {import("../stale.js").Fallback | undefined} */
  fallback;
  /** @type {Total | undefined} */
  total;
  pageToken = "";

  #text;
  #params;
  #signal;
  /** @type {Promise<Total | undefined> | undefined} */
  #counting;

  /**
   * @param {string} text
   * @param {URLSearchParams} params
   * @param {AbortSignal} signal
   */
  constructor(text, params, signal) {
    this.#text = text;
    this.#params = params;
    this.#signal = signal;
  }

  /**
   * Reads further pages. After an error, another call continues where this one has stopped.
   * @param {number} pages
   * @param {() => void} [onProgress]
   */
  async read(pages, onProgress) {
    const [params, signal] = [this.#params, this.#signal];
    if (!this.meaning) {
      const list = await currentOrStale((level) => listKinds(level, signal));
      this.kinds = list.kinds;
      this.meaning = params.has("in") ? { prefix: this.#text } : interpret(this.#text, list.kinds);
      this.fallback = list.fallback;
    }
    const kept = params.get("phase") === "kept"; // these have a list of their own, which includes those without an owner
    const filter = {
      ...this.meaning,
      member: params.get("member") ?? "",
      phase: kept ? "" : (params.get("phase") ?? ""),
      level: this.fallback ? "stale" : "leader", // a page token is valid only at the level that issued it
    };
    const wanted = Math.min(this.found.length + pages * pageSize, rowsMax);
    for (let i = 0; i === 0 || (this.pageToken && i < pages * callsMax && this.found.length < wanted); i++) {
      const position = { pageSize: wanted - this.found.length, pageToken: this.pageToken };
      /** @type {{placements?: Placement[], kept?: {placement: Placement}[], nextPageToken?: string}} */
      const page = await getJSON(`v1/${kept ? "kept" : "placements"}${query({ ...filter, ...position })}`, signal);
      this.found.push(...(page.placements ?? page.kept?.map((k) => k.placement) ?? []));
      this.pageToken = page.nextPageToken ?? "";
      onProgress?.();
      if (!this.pageToken) break;
      this.#counting ??= countMatches(filter, kept, signal).catch(() => undefined); // the rows are useful without it
      this.total = await this.#counting;
      if (this.total?.n === 0) this.pageToken = "";
    }
  }
}
