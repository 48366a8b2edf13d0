// Draws the copies of a multi-Region key, with an arrow from the primary to each replica.

/** @import { KeyMetadata } from "../../../../types/kms.js" */
import { h, s } from "../../../shared/dom.js";
import { session } from "../../api.js";
import { STATES } from "../model.js";

/** @typedef {{ region: string, metadata: Promise<KeyMetadata> }} Copy */

const BOX = { width: 208, height: 72 };
const ROW = BOX.height + 16;

/**
 * @param {Copy} copy
 * @param {string} role
 * @param {number} x
 * @param {number} y
 */
function box({ region, metadata }, role, x, y) {
  const state = s("text", { x: 28, y: 60, class: "copy-state" }, "…");
  const group = s(
    "g",
    { class: "tone-neutral", transform: `translate(${x} ${y})` },
    s("rect", { ...BOX, rx: 10, class: role === "Primary" && "primary-copy" }),
    s("text", { x: 14, y: 21, class: "copy-role" }, role, region === session().region && ", this region"),
    s("text", { x: 14, y: 40, class: "copy-region" }, region),
    s("circle", { cx: 18, cy: 56, r: 4 }),
    state,
  );
  /** @param {[string, string]} shown */
  const show = ([label, tone]) => {
    state.textContent = label;
    group.setAttribute("class", `tone-${tone}`);
  };
  metadata.then(
    ({ KeyState }) => show(STATES[KeyState] ?? [KeyState, "neutral"]),
    () => show(["State unknown", "warning"]),
  );
  return group;
}

/**
 * Draws the replicas in a column: beside the primary, or below it for a narrow window.
 * @param {Copy} primary
 * @param {Copy[]} replicas
 * @param {"beside" | "below"} layout
 */
function picture(primary, replicas, layout) {
  const beside = layout === "beside";
  const [x, top] = beside ? [BOX.width + 120, 0] : [48, ROW];
  const width = BOX.width + (replicas.length > 0 ? x : 0);
  const height = Math.max(0, top + (replicas.length - 1) * ROW) + BOX.height;
  const start = beside ? `M${BOX.width} ${height / 2}h60` : `M20 ${BOX.height}`;
  const drawn = replicas.map((replica, index) => {
    const y = top + index * ROW;
    const arrow = `${start}V${y + BOX.height / 2}H${x - 2}m-7 -5l7 5l-7 5`;
    return [s("path", { d: arrow, class: "copy-link" }), box(replica, "Replica", x, y)];
  });
  const names = replicas.map((replica) => replica.region).join(", ") || "none";
  return s(
    "svg",
    {
      class: layout,
      viewBox: `-2 -2 ${width + 4} ${height + 4}`,
      width: width + 4,
      role: "img",
      "aria-label": `The primary is in ${primary.region}. Replicas: ${names}.`,
    },
    box(primary, "Primary", 0, beside ? (height - BOX.height) / 2 : 0),
    drawn,
  );
}

/**
 * @param {Copy} primary
 * @param {Copy[]} replicas
 */
export function copiesDiagram(primary, replicas) {
  return h(
    "div",
    { class: "copies-diagram" },
    picture(primary, replicas, "beside"),
    picture(primary, replicas, "below"),
  );
}
