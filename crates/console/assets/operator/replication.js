// Replication between regions: the backlog of each link, the council, and the keys that are waiting.

/** @import { Council, FoundKeys, KeyReplication, Region, Status } from "../../types/operator.js" */
/** @import { Page } from "../shared/router.js" */
/** @import { Column } from "../shared/table.js" */
import { h } from "../shared/dom.js";
import { messageOf } from "../shared/errors.js";
import { ago, count } from "../shared/format.js";
import { table } from "../shared/table.js";
import { badge, card, command, dash, empty, facts, load, notice, page, time } from "../shared/ui.js";
import { kmsctl, read } from "./api.js";
import { snapshot } from "./parts/live.js";
import { withCode } from "./parts/problems.js";
import {
  linkOf,
  linkState,
  regionName,
  regionToAsk,
  respondingRegions,
  shortDuration,
  stateBadge,
} from "./parts/regions.js";
import { completeStatus } from "./status.js";

/** @typedef {{ region: Region, found?: FoundKeys, error?: string }} Report */

/** @type {Page} */
export function replicationPage() {
  const { view, controls } = snapshot(async () => {
    const status = await completeStatus();
    const reports = await Promise.all(status.Regions.map((region) => reportOf(region, status)));
    return [
      matrixCard(reports),
      keysCard(reports),
      card(
        { title: "Council", description: "The regions that vote on a failover." },
        load(() => councilView(status)),
      ),
    ];
  });
  const subtitle =
    "Regions send each other their protected keys, multi-Region keys and identities asynchronously.";
  return page({ title: "Replication", subtitle, actions: controls }, view);
}

/**
 * @param {Region} region
 * @param {Status} status
 * @returns {Promise<Report>}
 */
async function reportOf(region, status) {
  if (!respondingRegions(status).includes(region)) return { region, error: "it cannot be queried." };
  try {
    return { region, found: await read(region, "Replication", {}) };
  } catch (error) {
    return { region, error: messageOf(error) };
  }
}

/** @param {Report[]} reports */
function matrixCard(reports) {
  /** @type {Column<Report>[]} */
  const columns = [
    { label: "From", cell: ({ region }) => regionName(region.Region) },
    ...reports.map(({ region: to }) => ({
      label: `To ${to.Region}`,
      class: "matrix-cell",
      cell: (/** @type {Report} */ report) => matrixCell(report, to),
    })),
  ];
  const commands = reports.map(({ region }) => kmsctl(region, "replication", "status")).join("\n");
  const isPaired = reports.some(({ region }) => region.Layout.Links.length > 0);
  return card(
    {
      title: "Links",
      description: "The records that each region has yet to deliver to each peer.",
      flush: true,
    },
    isPaired
      ? table({ label: "Replication links", columns, rows: reports })
      : empty({
          icon: "globe",
          title: "No regions are paired",
          text: "Keys replicate only between paired regions.",
        }),
    h("div", { class: "card-footer" }, command(commands)),
  );
}

/**
 * @param {Report} report
 * @param {Region} to
 */
function matrixCell({ region, found }, to) {
  if (region === to) return h("span", { class: "visually-hidden same-region" }, "The same region");
  const link = linkOf(region, to.Region);
  if (!link) return h("span", { class: "muted" }, found ? "Not paired" : "Unknown");
  const peer = found?.Peers.find((candidate) => candidate.Region === to.Region);
  const failure = peer?.LastFailure ?? link.Problem;
  const oldest = peer?.OldestDirtySince ? `, oldest ${ago(peer.OldestDirtySince)}` : "";
  return [
    stateBadge(linkState(link, [region, to])),
    h(
      "div",
      { class: "small muted" },
      peer ? `${count(peer.OutboxDepth, "record")} waiting${oldest}` : "Backlog unknown",
    ),
    failure && h("div", { class: "small break" }, `Last failure: ${failure}`),
  ];
}

/** @param {Report[]} reports */
function keysCard(reports) {
  const rows = reports.flatMap(({ region, found }) => found?.Keys.map((key) => ({ region, key })) ?? []);
  /** @type {Column<{ region: Region, key: KeyReplication }>[]} */
  const columns = [
    { label: "Key", cell: ({ key }) => h("span", { class: "mono break" }, key.KeyId) },
    { label: "Account", class: "nowrap", cell: ({ key }) => key.Arn.split(":")[4] },
    { label: "Region", class: "nowrap", cell: ({ region }) => region.Region },
    { label: "Rotation", cell: ({ key }) => rotationView(key) },
    { label: "Replicas behind", class: "wide", cell: ({ key }) => replicasBehind(key) },
  ];
  const gaps = reports.flatMap(({ region, found, error }) => {
    if (!found) return `${region.Region} is missing from this list: ${error}`;
    if (found.Truncated)
      return `Only the first ${count(found.Examined, "key")} of ${region.Region} were examined.`;
    return found.Count > found.Keys.length
      ? `${region.Region} has ${count(found.Count - found.Keys.length, "more such key")}.`
      : [];
  });
  const exclusions = rows.flatMap(({ region, key }) =>
    key.RotationBlockedBy.map((peer) => kmsctl(region, "replication", "exclude", peer)),
  );
  const none = empty({
    icon: "ok",
    title: "No key is waiting",
    text: "No rotation is blocked, and no replica is behind.",
  });
  return card(
    { title: "Blocked rotations and lagging keys", flush: true },
    table({ label: "Waiting keys", columns, rows, empty: none }),
    gaps.length + exclusions.length > 0 &&
      h(
        "div",
        { class: "card-footer stack tight" },
        gaps.map((gap) => h("p", { class: "muted break" }, gap)),
        [...new Set(exclusions)].map((line) =>
          h("p", { class: "break" }, "To rotate without a region that is down, run ", h("code", {}, line)),
        ),
      ),
  );
}

/** @param {KeyReplication} key */
function rotationView({ RotationPending, RotationBlockedBy }) {
  if (RotationBlockedBy.length > 0) return badge(`Waiting for ${RotationBlockedBy.join(", ")}`, "warning");
  return RotationPending ? badge("In progress", "info") : dash();
}

/** @param {KeyReplication} key */
function replicasBehind({ Peers }) {
  const behind = Peers.filter((peer) => peer.DirtySince || peer.LastFailure);
  const entries = behind.map(({ Region, DirtySince, LastFailure }) =>
    h(
      "div",
      {},
      DirtySince ? `${Region}, since ${ago(DirtySince)}` : Region,
      LastFailure && h("div", { class: "small muted" }, LastFailure),
    ),
  );
  return entries.length > 0 ? entries : dash();
}

/** @param {Status} status */
async function councilView(status) {
  const region = regionToAsk(status, null, respondingRegions(status));
  const council = await read(region, "Council", {});
  if (council.Resolution === 0) {
    const text = withCode(
      "Without a council, no region can fail over. With two or more paired regions, run `kmsctl council form`.",
    );
    return empty({ icon: "users", title: "There is no council", text });
  }
  /** @type {Column<Council["Members"][number]>[]} */
  const columns = [
    { label: "Member", cell: (member) => regionName(member.Region) },
    {
      label: "Vote",
      cell: (member) => (member.Problem ? badge("Cannot vote", "danger") : badge("Can vote", "ok")),
    },
    {
      label: `Last heard by ${region.Region}`,
      class: "nowrap",
      cell: ({ LastHeardMs }) =>
        LastHeardMs === undefined ? dash() : `${shortDuration(LastHeardMs / 1000)} ago`,
    },
    { label: "Problem", class: "wide", cell: (member) => member.Problem ?? dash() },
  ];
  return [
    council.Unfinished && notice("warning", "A vote is unfinished", h("p", {}, council.Unfinished)),
    facts([
      ["Votes needed", `${council.VotesNeeded} of ${council.Members.length}`],
      ["Newest resolution", council.Resolution],
      ["Decided", time(council.Time)],
      ["Requested by", council.Operator],
      council.Reason !== "" && ["Reason", council.Reason],
    ]),
    table({ label: "Council members", columns, rows: council.Members }),
    command(kmsctl(region, "council", "status")),
  ];
}
