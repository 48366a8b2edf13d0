// Draws a key's calls over time as stacked bars.

/** @import { AuditRecord } from "../../../shared/audit.js" */
import { callsOf } from "../../../shared/audit.js";
import { h, s, uniqueId } from "../../../shared/dom.js";
import { formatTime } from "../../../shared/format.js";
import { CRYPTOGRAPHIC_OPERATIONS } from "../model.js";

/** The series, from the bottom of a bar to its top. */
const SERIES = /** @type {const} */ ([
  ["use", "Cryptographic"],
  ["failed", "Denied or failed"],
  ["change", "Changes"],
]);

/** @typedef {(typeof SERIES)[number][0]} Series */

/**
 * @param {AuditRecord} record
 * @returns {Series}
 */
function seriesOf(record) {
  if (record.errorCode) return "failed";
  return CRYPTOGRAPHIC_OPERATIONS.has(record.eventName) ? "use" : "change";
}

/**
 * Returns a round, even number that is at least `value`, so that the middle of the axis is whole too.
 * @param {number} value
 */
function axisMaximum(value) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  return unit * ([2, 4, 6, 8, 10].find((step) => step * unit >= value) ?? 10);
}

/**
 * @param {number} length The chart's length in milliseconds.
 * @returns {Intl.DateTimeFormatOptions}
 */
function tickFormat(length) {
  if (length > 4 * 86_400_000) return { month: "short", day: "numeric" };
  const second = length < 600_000 ? "2-digit" : undefined;
  const weekday = length > 86_400_000 ? "short" : undefined;
  return { weekday, hour: "2-digit", minute: "2-digit", second, hourCycle: "h23" };
}

/**
 * Returns stripes that set failures apart without colour.
 * @param {string} id
 */
function stripes(id) {
  const tile = { id, width: 5, height: 5, patternUnits: "userSpaceOnUse", patternTransform: "rotate(45)" };
  return s(
    "pattern",
    tile,
    s("rect", { width: 5, height: 5, class: "failed" }),
    s("rect", { width: 1.5, height: 5, class: "stripe" }),
  );
}

/**
 * The bars are placed in percent and the axes are HTML, so that text keeps its size in a narrow window.
 * @param {AuditRecord[]} records
 * @param {{ start: number, end: number, bars: number }} range The times are in milliseconds.
 */
export function usageChart(records, { start, end, bars }) {
  const span = (end - start) / bars;
  const buckets = Array.from({ length: bars }, () => ({ use: 0, failed: 0, change: 0 }));
  for (const record of records) {
    const index = Math.floor((Date.parse(record.eventTime) - start) / span);
    const bucket = buckets[Math.min(bars - 1, Math.max(0, index))];
    if (bucket) bucket[seriesOf(record)] += callsOf(record);
  }
  const totals = buckets.map(({ use, failed, change }) => use + failed + change);
  const top = axisMaximum(Math.max(...totals));
  const percent = (/** @type {number} */ share) => `${(100 * share).toFixed(2)}%`;
  const pattern = uniqueId();
  /** @param {Series} series */
  const paint = (series) => (series === "failed" ? { fill: `url(#${pattern})` } : { class: series });

  const drawn = buckets.map((bucket, index) => {
    if (totals[index] === 0) return undefined;
    let height = 0;
    const parts = SERIES.map(([series]) => {
      height += bucket[series];
      const place = { x: percent((index + 0.12) / bars), y: percent(1 - height / top) };
      return s("rect", {
        ...paint(series),
        ...place,
        width: percent(0.76 / bars),
        height: percent(bucket[series] / top),
      });
    });
    const counts = SERIES.map(([series, label]) => `${label}: ${bucket[series]}`);
    return s(
      "g",
      {},
      s("title", {}, [formatTime(new Date(start + index * span)), ...counts].join("\n")),
      parts,
    );
  });
  const busiest = totals.indexOf(Math.max(...totals));
  const calls = totals.reduce((sum, total) => sum + total, 0);
  const summary = `${calls} calls. The most, ${totals[busiest]}, were from ${formatTime(new Date(start + busiest * span))}.`;
  const format = tickFormat(end - start);
  const ticks = [0, 0.25, 0.5, 0.75].map((share) =>
    new Date(start + share * (end - start)).toLocaleString("en", format),
  );
  return h(
    "div",
    { class: "usage-chart" },
    h(
      "div",
      { class: "axis-y", "aria-hidden": "true" },
      [top, top / 2, 0].map((value) => h("span", {}, value)),
    ),
    s(
      "svg",
      { class: "plot", role: "img", "aria-label": summary },
      stripes(pattern),
      ["0%", "50%", "100%"].map((y) => s("line", { x1: 0, x2: "100%", y1: y, y2: y })),
      drawn,
    ),
    h(
      "div",
      { class: "axis-x", "aria-hidden": "true" },
      [...ticks, "now"].map((text) => h("span", {}, text)),
    ),
    h(
      "ul",
      { class: "legend" },
      SERIES.map(([series, label]) =>
        h(
          "li",
          {},
          s(
            "svg",
            { width: 12, height: 12, "aria-hidden": "true" },
            s("rect", { ...paint(series), width: 12, height: 12, rx: 2 }),
          ),
          `${label}: `,
          h(
            "strong",
            {},
            buckets.reduce((sum, bucket) => sum + bucket[series], 0),
          ),
        ),
      ),
    ),
  );
}
