// Builds and updates elements. A string always becomes a text node, and is never parsed as HTML.

import { keepFocus, keyOf } from "./focus.js";

/** @typedef {Node | string | number | false | null | undefined} Leaf */
/** @typedef {Leaf | (Leaf | Leaf[])[]} Content */
/** @typedef {Record<string, string | number | boolean | undefined>} Attributes */

// Control and direction characters could make one name look like another. A joiner stays between
// two characters outside ASCII, because emoji and several scripts need it.
const unprintable = /(?!(?<=[^\p{ASCII}\p{C}])\p{Join_Control}[^\p{ASCII}\p{C}])[\p{C}\p{Zl}\p{Zp}]/gu;

/**
 * @param {Content[]} content
 * @returns {Node[]}
 */
function nodes(content) {
  return content
    .flat(2)
    .flatMap((c) => (c instanceof Node ? [c] : c || c === 0 ? [new Text(String(c).replace(unprintable, "\uFFFD"))] : []));
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {Content[]} content
 */
function fill(element, attributes, content) {
  for (const [key, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== false) element.setAttribute(key, value === true ? "" : String(value));
  }
  element.append(...nodes(content));
  return element;
}

/**
 * Returns an HTML element. Content that is false, null or undefined is left out.
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {Attributes} attributes
 * @param {...Content} content
 */
export function h(tag, attributes = {}, ...content) {
  return fill(document.createElement(tag), attributes, content);
}

/**
 * Returns an SVG element.
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {...Content} content
 */
export function svg(tag, attributes, ...content) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, content);
}

/**
 * Makes the children of parent equal to content. It keeps the nodes that it can, so that a refresh
 * preserves the focus, selected text and scroll positions. It does not copy event listeners.
 * @param {Element} parent
 * @param {...Content} content
 */
export function patch(parent, ...content) {
  keepFocus(parent, () => patchChildren(parent, nodes(content)));
}

/**
 * Reports whether have may be changed into want. A link never becomes another link, because the
 * user may be about to follow it.
 * @param {Element} have
 * @param {Element} want
 */
const canBecome = (have, want) => have.tagName === want.tagName && keyOf(have) === keyOf(want);

/**
 * @param {Element} parent
 * @param {Node[]} wanted
 */
function patchChildren(parent, wanted) {
  const present = [...parent.childNodes];
  for (const extra of present.slice(wanted.length)) extra.remove();
  wanted.forEach((want, i) => {
    const have = present[i];
    if (!have) {
      parent.append(want);
    } else if (have instanceof Element && want instanceof Element && canBecome(have, want)) {
      patchElement(have, want);
    } else if (!have.isEqualNode(want)) {
      have.replaceWith(want);
    }
  });
}

/**
 * @param {Element} have
 * @param {Element} want
 */
function patchElement(have, want) {
  if (have.isEqualNode(want)) return;
  for (const key of have.getAttributeNames()) {
    if (!want.hasAttribute(key)) have.removeAttribute(key);
  }
  for (const { name, value } of want.attributes) {
    if (have.getAttribute(name) !== value) have.setAttribute(name, value);
  }
  patchChildren(have, [...want.childNodes]);
}
