// The blocked members and identities, including those that berth has blocked by itself.

import { getJSON, query } from "../api.js";
import { h, patch } from "../dom.js";
import { Feed } from "../feed.js";
import { age, duration, plural } from "../format.js";
import { badge, card, empty, identityLink, loading, memberLink, muted, note, pager, table, userText } from "../widgets.js";

/** @import {Context, Page} from "../main.js" */
/** @import {Block} from "../types.js" */

const pageSize = 200;

/** @type {import("../widgets.js").Column<Block>[]} */
const columns = [
  ["Blocked", (b) => (b.member ? [muted("member "), memberLink(b.member)] : identityLink(b)), "text"],
  ["By", author, "nowrap"],
  ["Reason", (b) => (b.reason ? h("bdi", {}, b.reason) : muted("none given")), "text"],
  ["Age", (b) => age(b.since), "number"],
  ["Ends", (b) => (b.until ? `in ${duration(Math.ceil((Date.parse(b.until) - Date.now()) / 1000))}` : muted("never")), "number"],
];

/** @param {Block} b */
function author({ member, by, caller }) {
  if (!member && by === "berth" && !caller) return badge("automatic");
  return caller ? [userText(caller), by && by !== caller && h("small", {}, userText(by))] : by ? userText(by) : muted("unknown");
}

/**
 * @param {Context} context
 * @returns {Page}
 */
export function openBlocks({ root, params, signal }) {
  const body = root.appendChild(h("div", { class: "data" }));
  /** @type {Feed<{blocks?: Block[], nextPageToken?: string}>} */
  const feed = new Feed(() => getJSON(`v1/blocks${query({ pageSize, pageToken: params.get("page") ?? "" })}`, signal), signal);
  return { sources: [feed], render: () => patch(body, feed.value ? draw(feed.value, params) : loading(feed)) };
}

/**
 * @param {{blocks?: Block[], nextPageToken?: string}} page
 * @param {URLSearchParams} params
 */
function draw({ blocks = [], nextPageToken }, params) {
  const paged = params.get("page") || nextPageToken;
  if (blocks.length === 0 && !paged) return empty("No member or identity is blocked.");
  return card(
    `${plural(blocks.length, "block")}${paged ? " on this page" : ""}`,
    table("Blocks", columns, blocks),
    note("berth sets an automatic block on an identity that keeps crashing. berth unblock removes any block."),
    pager("blocks", params, nextPageToken),
  );
}
