// Keeps the keyboard's focus visible, and on the same link or table, while a page changes.

/**
 * Returns what an element that takes the focus stands for, or null for other elements. A link whose
 * address changes while its meaning stays needs the attribute data-key.
 * @param {Element} element
 */
export function keyOf(element) {
  const label = element.hasAttribute("tabindex") ? element.getAttribute("aria-label") : null;
  return element.getAttribute("data-key") ?? element.getAttribute("href") ?? label;
}

/**
 * Identifies a link or a table across redraws. Several rows may have the same link, such as that of
 * an owner, so row is the key of the first link in its row.
 * @typedef {{key: string, row: string | null}} Mark
 */

/**
 * @param {Element | null} element
 * @returns {Mark | undefined}
 */
export function markOf(element) {
  const key = element && keyOf(element);
  if (!key) return undefined;
  const first = element.closest("tr, li")?.querySelector("a");
  return { key, row: first ? keyOf(first) : null };
}

/**
 * Returns the element that fits a mark best. It prefers the one that has the focus.
 * @param {Element} parent
 * @param {Mark} mark
 */
export function findMarked(parent, { key, row }) {
  const focusable = /** @type {NodeListOf<HTMLElement>} */ (parent.querySelectorAll("a, [tabindex]"));
  const sameKey = [...focusable].filter((e) => keyOf(e) === key);
  const sameRow = sameKey.filter((e) => markOf(e)?.row === row);
  return sameRow.find((e) => e === document.activeElement) ?? sameRow.at(0) ?? sameKey.at(0);
}

/**
 * Reports whether an element shows a focus ring inside the window.
 * @param {Element} element
 */
export function showsFocus(element) {
  if (!element.matches(":focus-visible")) return false;
  const { top, bottom } = element.getBoundingClientRect();
  return bottom > 0 && top < innerHeight;
}

/**
 * Makes a change below parent. The focus follows its link if that moves. If the link is gone, the
 * focus goes to its table, or else to the page, but never to another link that Enter would follow.
 * @param {Element} parent
 * @param {() => void} change
 */
export function keepFocus(parent, change) {
  const focused = document.activeElement;
  if (!focused || !parent.contains(focused)) return change();
  const marks = [markOf(focused), markOf(focused.closest(".scroll"))];
  const wasShown = showsFocus(focused);
  change();
  const successor = marks.map((mark) => mark && findMarked(parent, mark)).find(Boolean);
  if (successor === focused || (!successor && focused.isConnected)) return;
  if (!successor) return document.querySelector("h1")?.focus({ preventScroll: true });
  successor.focus({ preventScroll: true });
  if (wasShown && !showsFocus(successor)) successor.scrollIntoView({ block: "nearest" });
}
