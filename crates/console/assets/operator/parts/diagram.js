// Draws the regions, their nodes and the replication links between them.

/** @import { Region } from "../../../types/operator.js" */
/** @import { RegionNode, State } from "./regions.js" */
import { h, s } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { icon } from "../../shared/icons.js";
import { callersNote, linkOf, linkState, nodesOf, regionState } from "./regions.js";

/** @typedef {{ x: number, y: number }} Point */
/** @typedef {{ from: number, to: number, state: State, text: string }} Edge */

/** The size of a region's box, and the margin around the drawing. */
const WIDTH = 216;
const HEIGHT = 124;
const MARGIN = 8;
const NAME_CHARACTERS_MAX = 19;
const NOTE_CHARACTERS_MAX = 29;
/** With more regions than this, only links that need attention have a label. */
const LABELLED_REGIONS_MAX = 3;
const TONES_BY_URGENCY = ["danger", "warning", "info", "ok", "neutral"];
const ICONS = /** @type {const} */ ({
  ok: "ok",
  warning: "warning",
  danger: "error",
  info: "info",
  neutral: "help",
});

/**
 * Returns the diagram in two layouts, of which the stylesheet shows the one that fits.
 * @param {Region[]} regions
 */
export function diagram(regions) {
  const edges = edgesOf(regions);
  const label = [...regions.map(describe), ...edges.map((edge) => edge.text)].join(" ");
  return h(
    "figure",
    { class: "diagram" },
    ring(regions, edges, label),
    column(regions, edges, label),
    legend(),
  );
}

/** @param {Region} region */
function describe(region) {
  const nodes = nodesOf(region);
  const serving = nodes.filter((node) => node.state.tone === "ok").length;
  const share = `${serving} of ${count(nodes.length, "node")} ${region.Witness ? "voting" : "serving"}`;
  const note = callersNote(region);
  return `${region.Region}: ${regionState(region).label}, ${share}.${note ? ` ${note}.` : ""}`;
}

/**
 * Returns one edge for each pair of regions, in the state of its worse direction.
 * @param {Region[]} regions
 * @returns {Edge[]}
 */
function edgesOf(regions) {
  const urgency = (/** @type {State} */ state) => TONES_BY_URGENCY.indexOf(state.tone);
  return regions.flatMap((a, from) =>
    regions.flatMap((b, to) => {
      const links = to > from ? [linkOf(a, b.Region), linkOf(b, a.Region)] : [];
      const [state] = links
        .flatMap((link) => (link ? linkState(link, [a, b]) : []))
        .sort((x, y) => urgency(x) - urgency(y));
      return state
        ? { from, to, state, text: `Link between ${a.Region} and ${b.Region}: ${state.label}.` }
        : [];
    }),
  );
}

/**
 * Places the regions on an ellipse, with straight links.
 * @param {Region[]} regions
 * @param {Edge[]} edges
 * @param {string} label
 */
function ring(regions, edges, label) {
  const total = regions.length;
  const radius = { x: total === 2 ? 190 : Math.max(240, total * 62), y: Math.max(130, total * 42) };
  const place = (/** @type {number} */ index) => {
    const angle = (2 * Math.PI * index) / total - (total === 2 ? Math.PI : Math.PI / 2);
    return { x: Math.round(radius.x * Math.cos(angle)), y: Math.round(radius.y * Math.sin(angle)) };
  };
  const lines = edges.map((edge) => {
    const [a, b] = [place(edge.from), place(edge.to)];
    const [start, end] = [border(a, b), border(b, a)];
    // Diagonals cross in the middle, so their labels are nearer to one end.
    const isDiagonal = edge.to - edge.from > 1 && edge.to - edge.from < total - 1;
    const share = isDiagonal ? 0.3 : 0.5;
    const at = { x: start.x + (end.x - start.x) * share, y: start.y + (end.y - start.y) * share };
    const hasLabel = total <= LABELLED_REGIONS_MAX || edge.state.tone !== "ok";
    return {
      line: link(edge, `M${start.x} ${start.y}L${end.x} ${end.y}`, [start, end]),
      pill: hasLabel && pill(edge, at),
    };
  });
  const centres = regions.map((_, index) => place(index));
  return canvas("ring", label, centres, 0, [
    regions.map((region, index) => box(region, place(index))),
    lines.map(({ line }) => line),
    lines.map((drawn) => drawn.pill),
  ]);
}

/**
 * Places the regions below each other, with the links as arcs beside them.
 * @param {Region[]} regions
 * @param {Edge[]} edges
 * @param {string} label
 */
function column(regions, edges, label) {
  const place = (/** @type {number} */ index) => ({ x: 0, y: index * (HEIGHT + 16) });
  const reach = (/** @type {number} */ span) => 30 + (36 * (span - 1)) / Math.max(regions.length - 2, 1);
  const arcs = edges.map((edge) => {
    const span = edge.to - edge.from;
    const offset = 28 / span;
    const start = { x: WIDTH / 2, y: place(edge.from).y + offset };
    const end = { x: WIDTH / 2, y: place(edge.to).y - offset };
    const path = `M${start.x} ${start.y}A${reach(span)} ${(end.y - start.y) / 2} 0 0 1 ${end.x} ${end.y}`;
    const at = { x: start.x + reach(span), y: (start.y + end.y) / 2 };
    const mark = [s("circle", { cx: at.x, cy: at.y, r: 12 }), glyph(edge.state, at.x - 8, at.y - 8)];
    return [link(edge, path, [start, end]), s("g", { class: `pill tone-${edge.state.tone}` }, mark)];
  });
  const centres = regions.map((_, index) => place(index));
  const boxes = regions.map((region, index) => box(region, place(index)));
  return canvas("column", label, centres, edges.length > 0 ? reach(regions.length - 1) + 12 : 0, [
    boxes,
    arcs,
  ]);
}

/**
 * Returns an image that is just large enough for the boxes at `centres`, plus `extra` width on the right.
 * @param {string} name
 * @param {string} label
 * @param {Point[]} centres
 * @param {number} extra
 * @param {unknown[]} content
 */
function canvas(name, label, centres, extra, content) {
  const [xs, ys] = [centres.map((centre) => centre.x), centres.map((centre) => centre.y)];
  const [left, top] = [Math.min(...xs) - WIDTH / 2 - MARGIN, Math.min(...ys) - HEIGHT / 2 - MARGIN];
  const width = Math.max(...xs) + WIDTH / 2 + MARGIN + extra - left;
  const height = Math.max(...ys) + HEIGHT / 2 + MARGIN - top;
  const viewBox = `${left} ${top} ${width} ${height}`;
  return s("svg", { class: name, viewBox, width, height, role: "img", "aria-label": label }, content);
}

/**
 * Returns the point at which the line from a box's centre towards `other` leaves the box.
 * @param {Point} centre
 * @param {Point} other
 */
function border(centre, other) {
  const [dx, dy] = [other.x - centre.x, other.y - centre.y];
  const share = Math.min(WIDTH / 2 / Math.abs(dx), HEIGHT / 2 / Math.abs(dy));
  return { x: centre.x + dx * share, y: centre.y + dy * share };
}

/**
 * @param {Edge} edge
 * @param {string} path
 * @param {Point[]} ends
 */
function link(edge, path, ends) {
  const dots = ends.map(({ x, y }) => s("circle", { cx: x, cy: y, r: 4 }));
  return s(
    "g",
    { class: `edge tone-${edge.state.tone}` },
    s("title", {}, edge.text),
    s("path", { d: path }),
    dots,
  );
}

/**
 * @param {Edge} edge
 * @param {Point} at
 */
function pill({ state }, at) {
  const width = 40 + state.label.length * 7.2;
  const left = at.x - width / 2;
  return s(
    "g",
    { class: `pill tone-${state.tone}` },
    s("rect", { x: left, y: at.y - 12, width, height: 24, rx: 12 }),
    glyph(state, left + 7, at.y - 8),
    s("text", { x: at.x + 9, y: at.y + 4 }, state.label),
  );
}

/**
 * @param {State} state
 * @param {number} x
 * @param {number} y
 */
function glyph({ tone }, x, y) {
  const paths = [...icon(ICONS[tone]).children];
  return s("g", { class: "glyph", transform: `translate(${x} ${y}) scale(${16 / 24})` }, paths);
}

/**
 * @param {Region} region
 * @param {Point} centre
 */
function box(region, centre) {
  const state = regionState(region);
  const name = region.Region;
  const nodes = nodesOf(region);
  const note = callersNote(region);
  const step = Math.min(36, (WIDTH - 60) / Math.max(nodes.length - 1, 1));
  const radius = Math.min(14, step / 2 - 1);
  return s(
    "g",
    {
      class: `region tone-${state.tone}${region.Witness ? " witness" : ""}`,
      transform: `translate(${centre.x - WIDTH / 2} ${centre.y - HEIGHT / 2})`,
    },
    s("title", {}, describe(region)),
    s("rect", { width: WIDTH, height: HEIGHT, rx: 10 }),
    s("text", { class: "name", x: 16, y: 27 }, shortened(name, NAME_CHARACTERS_MAX)),
    glyph(state, 15, 36),
    s("text", { class: "state", x: 36, y: 48.5 }, state.label),
    note && s("text", { class: "note", x: 16, y: 68 }, shortened(note, NOTE_CHARACTERS_MAX)),
    nodes.map((node, index) => chip(node, { x: 30 + index * step, y: 96 }, radius)),
    nodes.length === 0 && s("text", { class: "note", x: 16, y: 101 }, "Nodes unknown"),
  );
}

/**
 * Omits the middle of a text that is too long for a box.
 * @param {string} text
 * @param {number} charactersMax
 */
function shortened(text, charactersMax) {
  const half = Math.floor(charactersMax / 2);
  return text.length > charactersMax ? `${text.slice(0, half)}…${text.slice(-half)}` : text;
}

/**
 * A node. The leader is filled, and a node that does not serve is dashed.
 * @param {RegionNode} node
 * @param {Point} at
 * @param {number} radius
 */
function chip({ id, status, state }, { x, y }, radius) {
  const isLeader = status?.Role === "leader" && state.tone === "ok";
  return s(
    "g",
    { class: `node tone-${state.tone}${isLeader ? " leader" : ""}` },
    s("title", {}, `Node ${id ?? ""}: ${status ? `${status.Role}, ` : ""}${state.label}`),
    s("circle", { cx: x, cy: y, r: radius }),
    s("text", { x, y: y + 4 }, id ?? "×"),
  );
}

function legend() {
  /** @type {(kind: string, text: string) => HTMLElement} */
  const entry = (kind, text) => {
    const sample = s("g", { class: `node ${kind}` }, s("circle", { cx: 7, cy: 7, r: 5.5 }));
    return h("span", {}, s("svg", { width: 14, height: 14, "aria-hidden": "true" }, sample), text);
  };
  const entries = [
    entry("tone-ok leader", "Leader"),
    entry("tone-ok", "Follower"),
    entry("tone-danger", "Not serving"),
  ];
  return h("figcaption", { class: "row small muted" }, entries);
}
