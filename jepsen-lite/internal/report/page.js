"use strict";
// Zooms the timeline: dragging selects a time range, and a double click resets it.
(() => {
  const byID = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
  const time = byID("time"), axis = byID("axis"), end = Number(time.dataset.end);
  const plots = [...time.querySelectorAll("svg.t")];
  const labels = /** @type {HTMLElement[]} */ ([...time.querySelectorAll("[data-at]")]);
  let from = 0, to = end;
  /** @param {number} ms */
  const formatTime = (ms) => {
    const span = to - from;
    if (ms === 0) return "0";
    if (span < 1) return ms.toFixed(3) + " ms";
    if (span < 100) return ms.toFixed(2) + " ms";
    if (span < 20000) return ms.toFixed(0) + " ms";
    return (ms / 1000).toFixed(span < 100000 ? 2 : 1) + " s";
  };
  const draw = () => {
    const span = to - from;
    for (const svg of plots) svg.setAttribute("viewBox", `${from} 0 ${span} 100`);
    for (const x of labels) {
      const at = Number(x.dataset.at), length = Number(x.dataset.length || 0);
      x.style.left = ((at - from) / span) * 100 + "%";
      if (length) x.style.width = Math.max((length / span) * 100, 0.15) + "%";
    }
    [...axis.children].forEach((x, i) => (x.textContent = formatTime(from + (span * i) / 10)));
  };
  /** @type {{begin: number, mark: HTMLElement, lane: Element} | null} */
  let selection = null;
  /** @param {PointerEvent} e */
  const axisFraction = (e) => {
    const box = axis.getBoundingClientRect();
    return Math.min(1, Math.max(0, (e.clientX - box.left) / box.width));
  };
  time.addEventListener("pointerdown", (e) => {
    const lane = /** @type {Element} */ (e.target).closest(".lane, .axis");
    if (!lane || e.button !== 0) return;
    selection = { begin: axisFraction(e), mark: document.createElement("div"), lane };
    selection.mark.className = "pick";
    lane.append(selection.mark);
  });
  addEventListener("pointermove", (e) => {
    if (!selection) return;
    const now = axisFraction(e);
    selection.mark.style.left = Math.min(now, selection.begin) * 100 + "%";
    selection.mark.style.width = Math.abs(now - selection.begin) * 100 + "%";
  });
  addEventListener("pointerup", (e) => {
    if (!selection) return;
    const a = Math.min(axisFraction(e), selection.begin), b = Math.max(axisFraction(e), selection.begin), span = to - from;
    selection.mark.remove();
    selection = null;
    if (b - a < 0.005 || (b - a) * span < 0.001) return;
    [from, to] = [from + a * span, from + b * span];
    draw();
  });
  time.addEventListener("dblclick", () => {
    [from, to] = [0, end];
    draw();
  });
})();
