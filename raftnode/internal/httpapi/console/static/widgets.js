// Elements that several pages share.

import { proxied, query } from "./api.js";
import { h } from "./dom.js";
import { words } from "./format.js";

/** @import {Content} from "./dom.js" */

/**
 * Returns the address of a page. All state of a page is in its address, so it can be shared.
 * @param {string} page
 * @param {Record<string, string | undefined>} [params]
 */
export const href = (page, params = {}) => `#/${page}${query(params)}`;

/**
 * Shows a name that a user chose, with its spaces, and isolated from the direction of other text.
 * Spaces at its ends are marked, because they would be invisible.
 * @param {string | undefined} text
 */
export function userText(text = "") {
  const start = text.length - text.trimStart().length;
  const end = Math.max(start, text.trimEnd().length);
  /** @param {string} spaces */
  const marked = (spaces) => spaces && h("span", { class: "space" }, spaces);
  return h("bdi", { class: "name" }, marked(text.slice(0, start)), text.slice(start, end), marked(text.slice(end)));
}

/**
 * Shows a network address. If it needs more than one line, its port stays in one piece.
 * @param {string | undefined} text
 */
export function address(text = "") {
  const [, host, port] = /^(.*?)(:\d+)?$/s.exec(text) ?? [];
  return h("bdi", { class: "name" }, host, port && h("span", { class: "port" }, port));
}

/** @param {{kind?: string, key?: string}} id */
export const identityLink = ({ kind, key }) => h("a", { href: href("identity", { id: `${kind}/${key}` }) }, userText(`${kind}/${key}`));

/** @param {string | undefined} member */
export const memberLink = (member) => member && h("a", { href: href("member", { name: member }) }, userText(member));

/** @param {string} kind */
export const kindLink = (kind) => h("a", { href: href("kind", { name: kind }) }, userText(kind));

/** @param {string} lock */
export const lockLink = (lock) => h("a", { href: href("locks", { name: lock }) }, userText(lock));

/**
 * Links to the console of a server, if it responds and has registered a usable address.
 * @param {import("./types.js").Server} server
 */
export function consoleLink({ name, httpAddress, reachable }) {
  const url = `${location.protocol}//${httpAddress}/console/${location.hash}`;
  return reachable && httpAddress && !proxied && URL.canParse(url) ? h("a", { href: url, title: `The console of ${name}` }, userText(name)) : userText(name);
}

const tones = Object.entries({
  good: /^(live|healthy|uncordoned|settled|reachable|holds|joined|granted|opened)$/,
  warn: /^(draining|cordoned|pending|stopping|superseded|tombstone|unsettled|waits|queued|ending|holding|paused|automatic)$/,
  bad: /^(blocked|expired|gone|failed|unreachable|lost|broken|throttled|unhealthy|failing|overdue)$/,
  info: /^(leader|placed|moved|moving|changed)$/,
});

/**
 * Shows a state or an event type. Its last word decides the color.
 * @param {string | undefined} value
 */
export function badge(value) {
  const text = words(value);
  const tone = tones.find(([, pattern]) => pattern.test(text.slice(text.lastIndexOf(" ") + 1)))?.[0];
  return h("span", { class: `badge ${tone ?? "plain"}` }, text);
}

/** @param {...Content} content */
export const muted = (...content) => h("span", { class: "muted" }, ...content);

/** @param {...Content} content */
export const note = (...content) => h("p", { class: "note" }, ...content);

/** @param {...Content} content */
export const empty = (...content) => h("p", { class: "empty" }, ...content);

/**
 * Says which part of a page is missing, and why.
 * @param {string} what in the plural
 * @param {string} need
 */
export const missing = (what, need) => h("p", { class: "missing" }, `${what} are missing: they need ${need}.`);

/**
 * Returns a judgment in a word, and its details.
 * @param {string} tone
 * @param {string} word
 * @param {Content} detail
 */
export const verdictLine = (tone, word, detail) =>
  h("p", { class: `verdict ${tone}` }, h("span", { class: `dot ${tone}` }), h("strong", {}, word), " ", h("span", {}, detail));

/**
 * Stands in for data that has not arrived.
 * @param {import("./feed.js").Source} source
 */
export const loading = (source) => empty(source.error ? "No data." : "Loading…");

/**
 * @param {Content} title
 * @param {...Content} content
 */
export const card = (title, ...content) => h("section", { class: "card" }, h("h2", {}, title), ...content);

/**
 * A column: its heading, the content of its cell in a row, and a class for its cells.
 * @template T
 * @typedef {[heading: string, cell: (row: T) => Content, className?: string]} Column
 */

/**
 * @template T
 * @param {Column<T>[]} columns
 * @param {T} row
 */
export function tableRow(columns, row) {
  return h("tr", {}, columns.map(([heading, cell, className]) => h("td", { class: className, "data-heading": heading }, cell(row))));
}

/**
 * Returns a table that scrolls sideways if it must, also by keyboard. In a narrow window, each
 * cell shows its own heading instead, unless the layout is compact.
 * @template T
 * @param {string} label
 * @param {Column<T>[]} columns
 * @param {T[]} rows
 * @param {"stacking" | "compact"} [layout]
 */
export function table(label, columns, rows, layout = "stacking") {
  const headings = columns.map(([heading, , className]) => h("th", { scope: "col", class: className }, heading));
  return h(
    "div",
    { class: "scroll", role: "region", "aria-label": label, tabindex: 0 },
    h("table", { class: layout }, h("thead", {}, h("tr", {}, headings)), h("tbody", {}, rows.map((row) => tableRow(columns, row)))),
  );
}

/**
 * Links to the first and the next page of a list whose page token is in the parameter page.
 * @param {string} page
 * @param {URLSearchParams} params
 * @param {string | undefined} nextPageToken
 */
export function pager(page, params, nextPageToken) {
  /** @type {(token: string, text: string) => Node} */
  const link = (token, text) => h("a", { href: href(page, { ...Object.fromEntries(params), page: token }), "data-key": text }, text);
  const links = [params.get("page") && link("", "First page"), nextPageToken && link(nextPageToken, "Next page")];
  return links.some(Boolean) && h("p", { class: "pager" }, links);
}

/**
 * Returns a list of terms and their values, without those that have no value.
 * @param {[string, Content][]} pairs
 */
export const facts = (pairs) => h("dl", {}, pairs.map(([term, value]) => (value ? [h("dt", {}, term), h("dd", {}, value)] : [])));

/**
 * A field of a form: a text box, or a list if it has options, which are values and their labels.
 * An exact field holds a key or a lock's name, which may begin or end with spaces.
 * @typedef {{name: string, label: string, hint?: string, exact?: boolean, options?: [string, string][]}} Field
 */

/**
 * Returns a form that puts its values into the page's address. It removes spaces around them,
 * unless the field is exact.
 * @param {string} page
 * @param {URLSearchParams} params
 * @param {Field[]} fields
 * @param {string} action
 */
export function form(page, params, fields, action) {
  const element = h("form", { role: "search" });
  for (const { name, label, hint, options } of fields) {
    const value = params.get(name) ?? "";
    const id = `field-${name}`;
    const control = options
      ? h("select", { id, name }, options.map(([v, text]) => h("option", { value: v, selected: v === value }, text)))
      : h("input", { id, name, value, placeholder: hint, maxlength: 600, autocomplete: "off", autocapitalize: "off", spellcheck: "false" });
    if (options) control.addEventListener("change", () => element.requestSubmit());
    element.append(h("div", { class: options ? "field" : "field wide" }, h("label", { for: id }, label), control));
  }
  element.append(h("button", { id: "submit", class: "primary" }, action));
  element.addEventListener("submit", (event) => {
    event.preventDefault();
    const data = new FormData(element);
    const values = fields.map(({ name, exact }) => [name, exact ? String(data.get(name)) : String(data.get(name)).trim()]);
    const target = href(page, Object.fromEntries(values));
    if (target !== location.hash) {
      location.hash = target;
      return;
    }
    history.replaceState(null, ""); // a new visit, which starts at the top
    dispatchEvent(new Event("hashchange"));
  });
  return element;
}
