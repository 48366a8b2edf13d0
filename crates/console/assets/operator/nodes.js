// The nodes of every region, as each reports itself.

/** @import { NodeStatus, Region } from "../../types/operator.js" */
/** @import { Child } from "../shared/dom.js" */
/** @import { Page } from "../shared/router.js" */
/** @import { Column } from "../shared/table.js" */
/** @import { RegionNode } from "./parts/regions.js" */
import { h } from "../shared/dom.js";
import { count } from "../shared/format.js";
import { table } from "../shared/table.js";
import { badge, card, command, dash, empty, page } from "../shared/ui.js";
import { kmsctl } from "./api.js";
import { keyed, live, liveClock, outdatedNotice } from "./parts/live.js";
import { withCode } from "./parts/problems.js";
import { bestNode, nodesOf, regionState, shortDuration, stateBadge, versionText } from "./parts/regions.js";

/** The offset at which `kmsctl status` starts to warn. */
const CLOCK_WARNING_MS = 1000;

/** @type {(cell: (status: NodeStatus) => Child) => (node: RegionNode) => Child} */
const reported = (cell) => (node) =>
  node.status && node.status.Role !== "sealed" ? cell(node.status) : dash();

/** @type {Column<RegionNode>[]} */
const COLUMNS = [
  {
    label: "Node",
    class: "nowrap",
    cell: ({ id, address }) => [
      h("div", { class: "strong" }, id === undefined ? "Unknown node" : `Node ${id}`),
      h("div", { class: "mono muted" }, address),
    ],
  },
  { label: "State", cell: (node) => stateBadge(node.state) },
  {
    label: "Role",
    class: "nowrap",
    cell: reported(({ Role }) =>
      h("span", { class: Role === "leader" && "strong" }, Role.charAt(0).toUpperCase() + Role.slice(1)),
    ),
  },
  {
    label: "Log position",
    class: "number",
    cell: reported((node) => node.AppliedIndex.toLocaleString("en-US")),
  },
  {
    label: "Behind",
    class: "number",
    cell: reported((node) => node.Behind?.toLocaleString("en-US") ?? dash()),
  },
  { label: "Clock offset", class: "number nowrap", cell: reported(clockOffset) },
  {
    label: "Free disk",
    class: "number nowrap",
    cell: reported(({ Health }) =>
      Health?.DiskFreeBytes === undefined ? dash() : bytesSize(Health.DiskFreeBytes),
    ),
  },
  {
    label: "Uptime",
    class: "number nowrap",
    cell: ({ status }) => (status ? shortDuration(status.UptimeS) : dash()),
  },
  {
    label: "Version",
    class: "nowrap",
    cell: ({ status }) =>
      status
        ? [
            versionText(status.SoftwareVersion, status.SoftwareCommit),
            h("div", { class: "small muted" }, `level ${status.NewestFeatureLevel}`),
          ]
        : dash(),
  },
];

/** @type {Page} */
export function nodesPage({ signal }) {
  return page(
    {
      title: "Nodes",
      subtitle: "Each region is one Raft group, and serves while a majority of its nodes is up.",
      actions: liveClock(signal),
    },
    live(signal, (status) => [outdatedNotice(status), status.Regions.map(regionCard)]),
  );
}

/** @param {NodeStatus} node */
function clockOffset({ ClockOffsetMs: offset }) {
  if (offset === undefined) return dash();
  const text = `${offset > 0 ? "+" : ""}${offset.toLocaleString("en-US")} ms`;
  return Math.abs(offset) >= CLOCK_WARNING_MS ? badge(text, "warning") : text;
}

/** @param {Region} region */
function regionCard(region) {
  const best = bestNode(region);
  const { Nodes, Failures } = region.Layout;
  const notes = [
    ...Nodes.flatMap((node) => (node.Note ? [[`Node ${node.NodeId}`, node.Note]] : [])),
    ...Failures.map((failure) => [failure.Endpoint, failure.Reason]),
  ];
  const description =
    best && `${count(best.KeyCount, "key")} · feature level ${best.FeatureLevel} · term ${best.Term}`;
  const line = kmsctl(region, "region", "status", "--verbose");
  const unknown = empty({
    icon: "server",
    title: "No node was queried",
    text: "kmsctl.toml has no working operator context for this region.",
  });
  return card(
    { title: region.Region, description, actions: stateBadge(regionState(region)), flush: true },
    table({ label: `Nodes of ${region.Region}`, columns: COLUMNS, rows: nodesOf(region), empty: unknown }),
    h(
      "div",
      { class: "card-footer stack tight" },
      notes.map(([who, text = ""]) =>
        h("p", { class: "break" }, h("span", { class: "strong" }, `${who}: `), withCode(text)),
      ),
      keyed(line, command(line)),
    ),
  );
}

/** @param {number} bytes */
function bytesSize(bytes) {
  if (bytes < 1024) return count(bytes, "byte");
  const units = ["KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(bytes) / 10), units.length);
  return `${(bytes / 1024 ** power).toFixed(1)} ${units[power - 1]}`;
}
