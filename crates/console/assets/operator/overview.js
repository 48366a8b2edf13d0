// The overview: the diagnosis of `kmsctl status`, beside a diagram of the cluster.

/** @import { Region, Status } from "../../types/operator.js" */
/** @import { Page } from "../shared/router.js" */
import { h } from "../shared/dom.js";
import { count, duration } from "../shared/format.js";
import { badge, card, command, dash, empty, notice, page } from "../shared/ui.js";
import { kmsctl } from "./api.js";
import { answersCard } from "./parts/answers.js";
import { diagram } from "./parts/diagram.js";
import { figures, lines } from "./parts/figures.js";
import { live, liveClock, outdatedNotice } from "./parts/live.js";
import { planCard } from "./parts/plan.js";
import { problemLink, problemList, problemTitle } from "./parts/problems.js";
import {
  backupView,
  bestNode,
  callersNote,
  expiryView,
  isDown,
  isServing,
  nodesOf,
  regionState,
  shortDuration,
  stateBadge,
  versionText,
} from "./parts/regions.js";
import { selectedCluster } from "./status.js";

/** @type {Page} */
export function overviewPage({ signal }) {
  const view = live(signal, (status) => [
    h("div", { class: "stack banners" }, outdatedNotice(status), failedOverNotice(status)),
    status.Regions.length > 0 && [
      headline(status),
      planCard(status),
      h(
        "div",
        { class: "overview" },
        card(
          {
            title: "Topology",
            description: selectedCluster() && ["Cluster ", h("span", { class: "strong" }, selectedCluster())],
          },
          diagram(status.Regions),
        ),
        card({ title: "Diagnosis", description: summary(status), flush: true }, diagnosis(status)),
      ),
      answersCard(status.Regions),
      h(
        "div",
        { class: "grid regions" },
        status.Regions.map((region) => regionCard(region, status)),
      ),
    ],
  ]);
  return page({ title: "Overview", actions: liveClock(signal) }, view, command(kmsctl(undefined, "status")));
}

/**
 * Points to the failback after a failover. The shell's banner reports the problems that are failing.
 * @param {Status} status
 */
function failedOverNotice({ Problems }) {
  const problem = Problems.find(({ Severity, Code }) => Code === "failed_over" && Severity !== "failing");
  return problem && notice("warning", problem.Summary, h("p", {}, problem.Effect), problemLink(problem));
}

/** @param {Status} status */
function headline({ Regions }) {
  const sites = Regions.filter((region) => !region.Witness);
  const checked = sites.filter((region) => region.Layout.Up || isDown(region));
  const up = checked.filter((region) =>
    region.NodesReachable > 0 ? isServing(region) && !region.Fenced : region.Layout.Up,
  );
  const nodes = sites.flatMap(nodesOf);
  const serving = nodes.filter((node) => node.state.tone === "ok");
  const lags = Regions.flatMap((region) => region.ReplicationLagMs ?? []);
  const ages = sites.flatMap((region) => region.BackupAgeS ?? []);
  const unprotected = sites.filter((region) => region.Backup && region.Backup !== "ok");
  const expiries = Regions.flatMap((region) => region.CertificateExpiresInS ?? []);
  const expiry = Math.min(...expiries);
  /** @type {(part: unknown[], all: unknown[]) => (string | HTMLElement)[]} */
  const share = (part, all) => [String(part.length), h("span", { class: "of" }, ` / ${all.length}`)];
  return figures([
    {
      label: "Regions serving",
      value: checked.length > 0 ? share(up, sites) : dash(),
      tone: up.length < checked.length && "danger",
    },
    {
      label: "Nodes serving",
      value: nodes.length > 0 ? share(serving, nodes) : dash(),
      tone: nodes.some((node) => !["ok", "neutral"].includes(node.state.tone)) && "warning",
    },
    { label: "Replication lag", value: lags.length > 0 ? shortDuration(Math.max(...lags) / 1000) : dash() },
    {
      label: "Oldest backup",
      value: ages.length > 0 ? shortDuration(Math.max(...ages)) : unprotected.length > 0 ? "None" : dash(),
      tone: unprotected.length > 0 && "warning",
    },
    {
      label: "Certificates expire in",
      value: expiries.length === 0 ? dash() : expiry > 0 ? duration(expiry) : "Expired",
      tone: expiry <= 0 && "danger",
    },
  ]);
}

/** @param {Status} status */
function summary({ Problems }) {
  const failing = Problems.filter((problem) => problem.Severity === "failing").length;
  return `${failing} failing, ${count(Problems.length - failing, "warning")}`;
}

/** @param {Status} status */
function diagnosis({ Problems, Pending }) {
  if (Problems.length > 0) return problemList(Problems);
  if (Pending.length > 0) return empty({ icon: "clock", title: "Some regions have not responded yet" });
  return empty({ icon: "ok", title: "No problems found", text: "Every check of kmsctl status passes." });
}

/**
 * @param {Region} region
 * @param {Status} status
 */
function regionCard(region, { Problems }) {
  const node = bestNode(region);
  const problems = Problems.filter((problem) => problem.Region === region.Region);
  const responding = `${region.NodesReachable} of ${region.NodesQueried}`;
  const { ReplicationLagMs: lag, RestoreProofAgeS: proof, AuditRetentionS: retention } = region;
  const gaps = Object.entries(region.UnprotectedKeys ?? {}).map(([reason, keys]) => `${keys} (${reason})`);
  const archived = region.AuditArchived ? ", archived" : "";
  const note = callersNote(region);
  const isSite = !region.Witness;
  return card(
    { title: region.Region, actions: stateBadge(regionState(region)) },
    note && h("p", { class: "strong" }, note),
    lines([
      ["Quorum", region.Quorum === null ? dash() : region.Quorum ? "Yes" : badge("Lost", "danger")],
      ["Nodes reachable", region.NodesQueried > 0 ? responding : dash()],
      isSite && ["Keys", node?.KeyCount.toLocaleString("en-US") ?? dash()],
      isSite && ["Replication lag", lag === null ? dash() : lag === 0 ? "None" : shortDuration(lag / 1000)],
      isSite && ["Newest backup", backupView(region)],
      isSite && ["Backups required", region.Backup === null ? dash() : region.BackupRequired ? "Yes" : "No"],
      isSite && ["Restore proved", proof === null ? dash() : `${duration(proof)} ago`],
      isSite && ["Unprotected keys", region.UnprotectedKeys ? gaps.join(", ") || "None" : dash()],
      ["Root key seals", region.SealProviders.join(", ") || dash()],
      ["Approvals", region.Approvals === null ? dash() : region.Approvals ? "On" : "Off"],
      ["Audit records last", retention === null ? dash() : `${duration(retention)}${archived}`],
      ["Certificates expire", expiryView(region.CertificateExpiresInS)],
      [
        "Version",
        region.Builds.map((build) => versionText(build.Version, build.Commit)).join(", ") || dash(),
      ],
    ]),
    problems.length > 0 &&
      h(
        "div",
        { class: "row tags" },
        problems.map((problem) =>
          badge(problemTitle(problem), problem.Severity === "failing" ? "danger" : "warning"),
        ),
      ),
  );
}
