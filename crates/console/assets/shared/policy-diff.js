// Formats policies, and shows the difference between two of them.

import { h } from "./dom.js";
import { count } from "./format.js";

/** The most cells in the table that a diff fills. Larger differences are shown as one replaced block. */
const DIFF_CELLS_MAX = 4_000_000;

/** The unchanged lines that a diff shows around each change. */
const CONTEXT_LINES = 4;

/**
 * Splits JSON into tokens. Unlike parsing and serializing, this keeps numbers and escapes as they were written.
 * @param {string} json
 */
export function tokens(json) {
  return json.match(/"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [];
}

/**
 * Indents valid JSON by two spaces, with one value on each line.
 * @param {string} json
 */
export function formatPolicy(json) {
  let depth = 0;
  const newline = (/** @type {number} */ change) => {
    depth = Math.max(0, depth + change);
    return `\n${"  ".repeat(depth)}`;
  };
  const formatted = tokens(json).map((token) => {
    if (token === "{" || token === "[") return token + newline(1);
    if (token === "}" || token === "]") return newline(-1) + token;
    if (token === ",") return token + newline(0);
    return token === ":" ? ": " : token;
  });
  return formatted.join("").replace(/([{[])\n *\n */g, "$1");
}

/** @typedef {{ change: "added" | "removed" | "kept", text: string }} DiffLine */

/**
 * Compares two policies line by line, ignoring their formatting, by their longest common subsequence.
 * @param {string} before
 * @param {string} after
 * @returns {DiffLine[]}
 */
export function diffPolicies(before, after) {
  const old = formatPolicy(before).split("\n");
  const next = formatPolicy(after).split("\n");
  /** @type {(change: DiffLine["change"], lines: string[]) => DiffLine[]} */
  const as = (change, lines) => lines.map((text) => ({ change, text }));
  // A line does not change by gaining or losing the comma before its successor.
  /** @type {(lines: string[]) => string[]} */
  const bare = (lines) => lines.map((line) => line.replace(/,$/, ""));
  const [a, b] = [bare(old), bare(next)];

  let start = 0;
  while (start < a.length && a[start] === b[start]) start++;
  const width = b.length - start + 1;
  const cells = (a.length - start + 1) * width;
  const lines = as("kept", next.slice(0, start));
  let [i, j] = [start, start];
  if (cells <= DIFF_CELLS_MAX) {
    const lengths = new Uint16Array(cells);
    /** @type {(x: number, y: number) => number} */
    const common = (x, y) => lengths[(x - start) * width + y - start] ?? 0;
    for (let x = a.length - 1; x >= start; x--) {
      for (let y = b.length - 1; y >= start; y--) {
        lengths[(x - start) * width + y - start] =
          a[x] === b[y] ? common(x + 1, y + 1) + 1 : Math.max(common(x + 1, y), common(x, y + 1));
      }
    }
    while (i < a.length && j < b.length) {
      if (a[i] === b[j]) {
        lines.push({ change: "kept", text: next[j++] ?? "" });
        i++;
      } else if (common(i + 1, j) >= common(i, j + 1)) {
        lines.push({ change: "removed", text: old[i++] ?? "" });
      } else {
        lines.push({ change: "added", text: next[j++] ?? "" });
      }
    }
  }
  return [...lines, ...as("removed", old.slice(i)), ...as("added", next.slice(j))];
}

/**
 * @param {string} before
 * @param {string} after
 */
export function diffView(before, after) {
  const lines = diffPolicies(before, after);
  /** @param {number} index */
  const isShown = (index) =>
    lines
      .slice(Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1)
      .some((line) => line.change !== "kept");
  const rows = lines.map(({ change, text }, index) => {
    if (!isShown(index)) return (index === 0 || isShown(index - 1)) && h("div", { class: "muted" }, "  ⋯");
    if (change === "kept") return h("div", {}, `  ${text}`);
    return h("div", { class: change }, `${change === "added" ? "+" : "−"} ${text}`);
  });
  /** @param {string} change */
  const total = (change) => count(lines.filter((line) => line.change === change).length, "line");
  return h(
    "div",
    { class: "stack tight" },
    h("p", { class: "muted" }, `${total("added")} added, ${total("removed")} removed`),
    h("div", { class: "diff policy-diff", tabindex: 0, role: "group", "aria-label": "Differences" }, rows),
  );
}
