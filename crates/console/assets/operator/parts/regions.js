// Interprets the status: the states of regions, nodes and links, and the words for them.

/** @import { Link, NodeStatus, Region, Status } from "../../../types/operator.js" */
/** @import { Tone } from "../../shared/ui.js" */
import { h } from "../../shared/dom.js";
import { ApiError } from "../../shared/errors.js";
import { count, duration } from "../../shared/format.js";
import { badge, dash } from "../../shared/ui.js";
import { settings } from "../api.js";

/** @typedef {{ label: string, tone: Tone }} State */
/** @typedef {{ id?: number, address?: string, status?: NodeStatus, state: State }} RegionNode */

/** The limits at which `kmsctl status` starts to warn. */
const LAG_WARNING_MS = 60_000;
const CERTIFICATE_WARNING_S = 30 * 86_400;

/** @type {(label: string, tone: Tone) => State} */
const state = (label, tone) => ({ label, tone });

/** @param {State} shown */
export function stateBadge({ label, tone }) {
  return badge(label, tone);
}

/**
 * A version with its commit, if the node reports one.
 * @param {string} version
 * @param {string | null} commit
 */
export function versionText(version, commit) {
  return commit ? `${version} (${commit})` : version;
}

/** @param {Status} status */
export function verdictOf({ Problems, Pending }) {
  const failing = Problems.filter((problem) => problem.Severity === "failing").length;
  if (failing > 0) return state(`${failing} failing`, "danger");
  if (Pending.length > 0) return state("Checking", "info");
  return Problems.length > 0 ? state(count(Problems.length, "warning"), "warning") : state("Healthy", "ok");
}

/**
 * Whether a region serves requests. Its warnings are shown separately.
 * @param {Region} region
 */
export function regionState(region) {
  if (region.SplitBrain) return state("Split brain", "danger");
  if (region.Layout.BelowFloor) return state("Upgrade required", "danger");
  if (region.Fenced) return state("Fenced", "danger");
  if (region.Layout.FailedOver)
    return state("Failed over", region.Severity === "failing" ? "danger" : "warning");
  if (region.Reachability === "denied") return state("Access denied", "danger");
  if (region.Reachability !== "reachable") {
    if (region.Layout.Up) return state("Seen by peers", "info");
    return region.Codes.includes("region_unreachable")
      ? state("Unreachable", region.Witness ? "warning" : "danger")
      : state("Not checked", "neutral");
  }
  if (region.Layout.Nodes.every((node) => node.Role === "sealed")) return state("Sealed", "danger");
  if (!region.Quorum) return state("No quorum", "danger");
  if (!isServing(region)) return state("Not serving", "danger");
  if (region.Severity === "failing") return state("Failing", "danger");
  return nodesOf(region).every((node) => node.state.tone === "ok")
    ? healthyState(region)
    : state("Degraded", "warning");
}

/** @param {Region} region */
function healthyState({ Witness }) {
  return state(Witness ? "Voting" : "Serving", "ok");
}

/**
 * Says who serves a region's callers, unless the region does so itself.
 * @param {Region} region
 */
export function callersNote({ Witness, StandIn }) {
  if (Witness) return "Witness, serves no callers";
  if (!StandIn) return undefined;
  return StandIn.Serving ? `${StandIn.Region} stands in` : `${StandIn.Region} can stand in`;
}

/**
 * Whether a region has no quorum. A region that the operator's certificate cannot query may well be up.
 * @param {Region} region
 */
export function isDown({ Layout, Codes }) {
  const causes = [
    "region_unreachable",
    "no_quorum",
    "not_bootstrapped",
    "node_sealed",
    "failed_over",
    "split_brain",
  ];
  return !Layout.Up && Codes.some((code) => causes.includes(code));
}

/** @param {Region} region */
export function isServing(region) {
  return !!region.Quorum && region.Layout.Nodes.some((node) => !node.NotServingReason);
}

/**
 * Returns the leader, or else the node with the newest state.
 * @param {Region} region
 */
export function bestNode({ Layout }) {
  return Layout.Nodes.find((node) => node.NodeId === Layout.BestNodeId);
}

/**
 * Returns the nodes that responded and those that did not. The latter have an id only if a member list names
 * them.
 * @param {Region} region
 * @returns {RegionNode[]}
 */
export function nodesOf(region) {
  const { Nodes, Failures } = region.Layout;
  const members = bestNode(region)?.Members ?? [];
  const responding = Nodes.map((status) => ({
    id: status.NodeId,
    address: members.find((member) => member.NodeId === status.NodeId)?.RaftAddress,
    status,
    state: nodeState(status, region),
  }));
  const down = state("Unreachable", "danger");
  const silent = members
    .filter((member) => !Nodes.some((node) => node.NodeId === member.NodeId))
    .map((member) => ({
      id: member.NodeId,
      address: member.RaftAddress,
      state: Failures.length > 0 ? down : state("Not checked", "neutral"),
    }));
  const unnamed =
    members.length > 0 ? [] : Failures.map((failure) => ({ address: failure.Endpoint, state: down }));
  return [...[...responding, ...silent].sort((a, b) => a.id - b.id), ...unnamed];
}

/**
 * @param {NodeStatus} node
 * @param {Region} region
 */
function nodeState(node, region) {
  if (node.Role === "sealed") return state("Sealed", "danger");
  if (region.Layout.UncheckedNodeIds.includes(node.NodeId)) return state("Not checked", "neutral");
  return node.NotServingReason ? state("Not serving", "warning") : healthyState(region);
}

/**
 * @param {Region} from
 * @param {string} to
 */
export function linkOf(from, to) {
  return from.Layout.Links.find((link) => link.Region === to);
}

/**
 * @param {Link} link
 * @param {Region[]} ends The two regions. Nothing is replicated to or from a witness.
 */
export function linkState(link, ends) {
  if (link.SplitBrain) return state("Split brain", "danger");
  if (link.State === "below_floor") return state("Upgrade required", "danger");
  if (link.State === "silent") return state("No contact", link.Lost ? "warning" : "danger");
  if (link.State === "faulty") return state("Failing", "warning");
  if (link.State === "unknown" || link.LagMs === undefined) return state("Unknown", "neutral");
  if (ends.some((region) => region.Witness)) return state("Connected", "ok");
  if (link.LagMs === 0) return state("In sync", "ok");
  return state(`Lag ${shortDuration(link.LagMs / 1000)}`, link.LagMs > LAG_WARNING_MS ? "warning" : "info");
}

/**
 * Formats a duration in few characters, such as "4 min".
 * @param {number} seconds
 */
export function shortDuration(seconds) {
  if (seconds < 120) return `${Math.ceil(seconds)} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86_400)} days`;
}

/** @param {Region} region */
export function backupView({ Backup, BackupAgeS, Witness }) {
  if (Witness && Backup === "not_configured") return "Not needed";
  const age = `${duration(BackupAgeS ?? 0)} ago`;
  if (Backup === "not_configured") return badge("Not configured", "warning");
  if (Backup === "missing") return badge("None found", "warning");
  if (Backup === "old") return badge(age, "warning");
  return Backup && BackupAgeS !== null ? age : dash();
}

/** @param {number | null} secondsLeft */
export function expiryView(secondsLeft) {
  if (secondsLeft === null) return dash();
  if (secondsLeft <= 0) return badge("Expired", "danger");
  const text = `in ${duration(secondsLeft)}`;
  return secondsLeft < CERTIFICATE_WARNING_S ? badge(text, "warning") : text;
}

/** @param {string} name */
export function regionName(name) {
  return h("span", { class: "strong nowrap" }, name);
}

/**
 * @param {Status} status
 * @param {string | null | undefined} name
 */
export function regionNamed(status, name) {
  return status.Regions.find((region) => region.Region === name);
}

/**
 * Returns the regions that can take calls, with the best informed first: one that was not declared lost, that
 * knows the newest resolution, and that the operator's `--context` names.
 * @param {Status} status
 */
export function respondingRegions(status) {
  /** @type {(region: Region) => number[]} */
  const rank = (region) => [
    Number(!region.Layout.FailedOver),
    bestNode(region)?.Health?.CouncilResolution ?? 0,
    Number(region.Layout.Context === settings.PreferredContext),
  ];
  const regions = status.Regions.filter((region) => region.Layout.Context && isServing(region));
  return regions.sort(
    (a, b) =>
      rank(b)
        .map((value, index) => value - (rank(a)[index] ?? 0))
        .find(Boolean) ?? 0,
  );
}

/**
 * Returns the responding regions that hold keys and accounts, which a witness does not.
 * @param {Status} status
 */
export function servingRegions(status) {
  return respondingRegions(status).filter((region) => !region.Witness);
}

/**
 * Returns the named region if it can take calls, or else the best one that can.
 * @param {Status} status
 * @param {string | null} [name]
 * @param {Region[]} [regions] The candidates, which by default exclude witnesses.
 */
export function regionToAsk(status, name, regions = servingRegions(status)) {
  const region = regions.find((candidate) => candidate.Region === name) ?? regions[0];
  if (!region) throw new ApiError("Unavailable", "No region serves requests. The overview shows what to do.");
  return region;
}
