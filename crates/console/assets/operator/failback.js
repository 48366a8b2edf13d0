// The guided failback, which follows docs/runbooks/recover.md and break-glass.md. Each step reads its state
// from the cluster, so the guide can be left and continued at any time.

/** @import { Region, Status } from "../../types/operator.js" */
/** @import { Child } from "../shared/dom.js" */
/** @import { Page } from "../shared/router.js" */
import { h } from "../shared/dom.js";
import { field, select } from "../shared/forms.js";
import { href, navigate } from "../shared/router.js";
import { button, card, command, empty, load, notice, page, toast } from "../shared/ui.js";
import { kmsctl, read } from "./api.js";
import { change, readOnlyNotice } from "./change.js";
import { disputesView } from "./failback/disputes.js";
import { lostRevocationsView } from "./failback/lost-revocations.js";
import { moveKeysView } from "./failback/move-keys.js";
import { reviewView } from "./failback/review.js";
import { live } from "./parts/live.js";
import { problemList, runbook, withCode } from "./parts/problems.js";
import { bestNode, isServing, regionNamed, regionToAsk } from "./parts/regions.js";
import { completeStatus, watch } from "./status.js";

const TITLE = "Failback";
const SUBTITLE =
  "Moves the primary keys and accounts back to a region that has returned. This is optional: it serves its keys as replicas too.";

/** @type {Page} */
export async function failbackPage({ query, signal }) {
  const status = await completeStatus();
  const losses = await read(regionToAsk(status), "Losses", {});
  const names = losses.Regions.sort((a, b) => b.Resolution - a.Resolution).map(({ Region }) => Region);
  const name = names.find((candidate) => candidate === query.get("region")) ?? names[0];
  if (!name) {
    const text = "After a failover, this page leads you through the return of the lost region.";
    return page(
      { title: TITLE, subtitle: SUBTITLE },
      card({}, empty({ icon: "refresh", title: "No region has been declared lost", text })),
    );
  }
  const picker = select(names, {
    value: name,
    onchange: () => navigate(href(["failback"], { region: picker.value })),
  });
  const review = afterReturn(name, (region, newest) => [disputesView(newest), reviewView(region, newest)]);
  // Only a key's primary can apply its rolled-back changes.
  const moves = afterReturn(name, (region, newest) => moveKeysView(region, newest, () => review.reload()));
  /** @type {ReturnType<typeof load>} */
  const start = load(async () => {
    const newest = await completeStatus();
    const region = regionNamed(newest, name);
    // A restored region stays fenced until these are decided.
    return [
      startView(newest, name),
      region?.Fenced ? await lostRevocationsView(region, () => start.reload()) : undefined,
    ];
  });
  const stageOf = (/** @type {Status} */ newest) => {
    const region = regionNamed(newest, name);
    return JSON.stringify([
      region && hasReturned(region),
      region?.Layout.Up,
      region?.SplitBrain,
      region?.Fenced,
    ]);
  };
  reloadOnChange(signal, status, stageOf, [start, moves, review]);
  // A region that has just returned rolls changes back as the records of its peers arrive.
  const rolledBackIn = (/** @type {Status} */ newest) => {
    const region = regionNamed(newest, name);
    const own = region && bestNode(region)?.Health;
    const all = newest.Regions.map((site) => bestNode(site)?.Health);
    const merges = all.map((health) => [health?.DisputedResources, health?.MergedChanges]);
    return JSON.stringify([own?.KeysWithRolledBackChanges, own?.LostRevocations, merges]);
  };
  reloadOnChange(signal, status, rolledBackIn, [review]);
  return page(
    {
      title: TITLE,
      subtitle: SUBTITLE,
      actions: names.length > 1 && h("div", { class: "inline-field" }, field("Region", picker)),
    },
    readOnlyNotice(),
    step(1, `Start ${name}`, "The region needs its newest disks.", start),
    step(
      2,
      "Move the primary keys back",
      "Its accounts move with them, including their users, roles and access keys.",
      moves,
    ),
    step(
      3,
      "Review the rolled-back changes",
      `What ${name} had changed, but not replicated, before the failover.`,
      review,
    ),
    step(4, "Verify", undefined, [
      live(signal, (newest) => verifyView(newest, name)),
      command(kmsctl(undefined, "status")),
    ]),
  );
}

/**
 * Reloads `views` whenever `valueIn` returns another value. Their reads are audited, so they are not polled.
 * @param {AbortSignal} signal
 * @param {Status} initial
 * @param {(status: Status) => unknown} valueIn
 * @param {{ reload: () => Promise<void> }[]} views
 */
function reloadOnChange(signal, initial, valueIn, views) {
  let shown = valueIn(initial);
  watch(signal, (newest) => {
    if (newest.Pending.length > 0 || valueIn(newest) === shown) return;
    shown = valueIn(newest);
    for (const view of views) void view.reload();
  });
}

/**
 * @param {number} number
 * @param {string} title
 * @param {string | undefined} description
 * @param {Child} content
 */
function step(number, title, description, content) {
  return h(
    "div",
    { class: "numbered" },
    h("span", { class: "number-mark", "aria-hidden": "true" }, number),
    card({ title, description }, content),
  );
}

/** @param {Region} region */
function hasReturned(region) {
  return !region.Layout.FailedOver && !region.SplitBrain && !region.Fenced && isServing(region);
}

/**
 * A step that is available once the region has returned.
 * @param {string} name
 * @param {(region: Region, status: Status) => Child} build
 */
function afterReturn(name, build) {
  return load(async () => {
    const status = await completeStatus();
    const region = regionNamed(status, name);
    return region && hasReturned(region)
      ? build(region, status)
      : h("p", { class: "muted" }, `Available once ${name} has returned.`);
  });
}

/**
 * @param {Status} status
 * @param {string} name
 */
function startView(status, name) {
  const region = regionNamed(status, name);
  if (!region) return notice("info", `${name} is no longer part of the cluster`);
  if (hasReturned(region))
    return notice(
      "ok",
      `${name} has returned`,
      h("p", {}, "It has accepted the failover, and follows the new primaries."),
    );
  if (region.SplitBrain) return splitBrainView(status, region);
  if (region.Fenced) return problemList(status.Problems.filter((problem) => problem.Code === "fenced"));
  const text =
    "Run `systemctl start kmsd` on its nodes. The region learns of the failover automatically, and this page continues when it has.";
  return [
    h(
      "p",
      { class: "row strong" },
      h("span", { class: "spinner" }),
      region.Layout.Up ? `${name} is running, and is catching up` : `Waiting for ${name} to start`,
    ),
    !region.Layout.Up && [
      h("p", {}, withCode(text)),
      h(
        "p",
        { class: "muted" },
        "If its disks are gone, restore it first. ",
        runbook("docs/runbooks/recover.md"),
      ),
    ],
  ];
}

/**
 * After a failover without a majority, the returned region follows only once an operator has settled it.
 * @param {Status} status
 * @param {Region} region
 */
function splitBrainView(status, region) {
  const newestLoss = (/** @type {Region} */ of) => bestNode(of)?.Health?.LossResolution ?? 0;
  const deciders = status.Regions.filter(
    (other) => bestNode(other)?.Health?.BreakGlass && newestLoss(other) > newestLoss(region),
  );
  const [kept] = deciders.sort((a, b) => newestLoss(b) - newestLoss(a));
  // If both sides have failed over, the operators must first choose one. The diagnosis has those commands.
  if (!kept) return problemList(status.Problems.filter((problem) => problem.Code === "split_brain"));
  const line = kmsctl(region, "disaster", "settle", "--keep", kept.Region);
  const settle = async () => {
    await change(region, "SettleSplitBrain", { Keep: kept.Region }, line);
    toast(`${region.Region} now follows ${kept.Region}.`);
  };
  const text =
    `${kept.Region} failed over without a majority, and ${region.Region} does not follow that decision. Both act as primary ` +
    `for the same keys. Settling rolls back the key settings that only ${region.Region} has, and deactivates the access keys that only it has. ` +
    "The two regions must be able to reach each other.";
  return [
    notice("danger", "Split brain", h("p", {}, text)),
    h(
      "div",
      { class: "row" },
      button(`Keep the decisions of ${kept.Region}`, settle, { kind: "danger" }),
      runbook("docs/runbooks/break-glass.md"),
    ),
    command(line),
  ];
}

/**
 * @param {Status} status
 * @param {string} name
 */
function verifyView(status, name) {
  const region = regionNamed(status, name);
  if (!region || !hasReturned(region))
    return h("p", { class: "muted" }, `Available once ${name} has returned.`);
  if (status.Problems.some((problem) => problem.Severity === "failing")) return problemList(status.Problems);

  const hasStandIn = Object.keys(bestNode(region)?.Health?.StandInPartners ?? {}).length > 0;
  const callers = hasStandIn
    ? `A load balancer returns the callers to ${name} by itself. Move back only those that you moved.`
    : `You can point the applications at ${name} again.`;
  if (status.Problems.length === 0)
    return notice("ok", "kmsctl status reports no problem", h("p", {}, callers));
  return [
    notice("info", "kmsctl status reports only warnings", h("p", {}, callers)),
    problemList(status.Problems),
  ];
}
