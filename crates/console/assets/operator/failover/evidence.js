// The first step of a failover: who reaches each region, which regions to declare lost, and whether a
// majority remains.

/** @import { Region, Status } from "../../../types/operator.js" */
/** @import { Column } from "../../shared/table.js" */
/** @import { Choice, Guide } from "./guide.js" */
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { checkbox, field, form, select } from "../../shared/forms.js";
import { href } from "../../shared/router.js";
import { table } from "../../shared/table.js";
import { badge, card, command, dash, linkButton, notice } from "../../shared/ui.js";
import { kmsctl, read } from "../api.js";
import { live, outdatedNotice, updateChildren } from "../parts/live.js";
import { withCode } from "../parts/problems.js";
import {
  bestNode,
  isDown,
  isServing,
  linkOf,
  regionName,
  regionNamed,
  regionState,
  servingRegions,
  shortDuration,
  stateBadge,
} from "../parts/regions.js";
import { latestStatus, watch } from "../status.js";
import { dryRunStep } from "./dry-run.js";
import { promoteArguments } from "./guide.js";

const ANYWAY = "Fail over although the region is reachable";

/**
 * @param {Guide} guide
 * @param {Status} status
 */
export function evidenceStep(guide, status) {
  guide.show(0, (signal) => [
    live(signal, (newest) => [
      h("div", { class: "stack banners" }, outdatedNotice(newest), situation(newest)),
      card(
        {
          title: "Evidence",
          description: "A region is lost only if neither you nor its peers reach it.",
          flush: true,
        },
        evidenceTable(newest),
      ),
    ]),
    status.Regions.length > 1 && card({ title: "Plan" }, planForm(guide, status, signal)),
  ]);
}

/**
 * Returns the regions to declare lost. A failover must name every member that is down, but a witness alone
 * needs none.
 * @param {Status} status
 */
function lostRegions({ Regions }) {
  const down = Regions.filter((region) => isDown(region) && !region.Layout.FailedOver);
  return down.every((region) => region.Witness) ? [] : down;
}

/** @param {Region} region */
function callersAdvice({ Region, StandIn }) {
  if (!StandIn) {
    return `The keys of ${Region} keep working in the regions that have their replicas, so move its callers first.`;
  }
  return StandIn.Serving
    ? `${StandIn.Region} serves the callers of ${Region}. They need no failover to use protected and replicated keys, and a failover brings back no other key.`
    : `${StandIn.Region} can stand in for ${Region}, but nothing shows that callers reach it. Check the load balancer first, because a failover moves no caller.`;
}

/** @param {Status} status */
function situation(status) {
  const names = (/** @type {Region[]} */ regions) => regions.map((region) => region.Region).join(", ");
  const down = lostRegions(status);
  const failedOver = status.Regions.filter((region) => region.Layout.FailedOver);
  const [serving] = servingRegions(status);
  if (status.Regions.length < 2) {
    return notice(
      "info",
      "This cluster has one region",
      h("p", {}, "A failover needs a second region with replicas of the keys."),
    );
  }
  if (status.Regions.some((region) => region.SplitBrain)) {
    return notice(
      "danger",
      "Resolve the split brain instead",
      linkButton("Open guided failback", href(["failback"]), { small: true }),
    );
  }
  if (serving && bestNode(serving)?.Health?.CouncilResolution === 0) {
    return notice(
      "danger",
      "There is no council",
      h("p", {}, withCode("No region can fail over. Run `kmsctl council form` while all regions are up.")),
    );
  }
  if (down.length > 0) {
    const text =
      "A failover lets you change the keys and accounts that have no primary, and cannot be cancelled. " +
      "If the outage will end within hours, waiting is a good choice.";
    return notice(
      "warning",
      `${names(down)} ${down.length > 1 ? "are" : "is"} down`,
      down.map((region) => !region.Witness && h("p", {}, callersAdvice(region))),
      h("p", {}, text),
    );
  }
  if (failedOver.length > 0) {
    return notice(
      "info",
      `${names(failedOver)} has been failed over`,
      linkButton("See the result", href(["failover", "result"]), { small: true }),
    );
  }
  const outdated = status.Regions.filter((region) => region.Layout.BelowFloor);
  if (outdated.length > 0) {
    const text = "A region that is too old needs no failover. The overview has the upgrade step.";
    return notice("warning", `${names(outdated)} must be upgraded`, h("p", {}, text));
  }
  const witnesses = status.Regions.filter((region) => region.Witness && isDown(region));
  if (witnesses.length > 0) {
    const text = `No call fails while ${names(witnesses)} is down. Start its nodes, or replace it.`;
    return notice("info", "A witness needs no failover", h("p", {}, text));
  }
  if (status.Regions.some((region) => region.Layout.Links.some((link) => link.State === "silent"))) {
    const text =
      "All regions are running, so repair the network if you can. A region that you declare lost keeps serving until it learns of the failover.";
    return notice("warning", "Some regions cannot reach each other", h("p", {}, text));
  }
  const unknown = status.Regions.filter((region) => !region.Layout.Up);
  if (unknown.length > 0) {
    return notice(
      "warning",
      `${names(unknown)} could not be checked`,
      h("p", {}, "This does not mean that a region is down. The overview has the cause."),
    );
  }
  return notice("ok", "No region is lost", h("p", {}, "You can still run a dry run, which changes nothing."));
}

/** @param {Status} status */
function evidenceTable({ Regions }) {
  const linksTo = (/** @type {Region} */ region) =>
    Regions.flatMap((from) => {
      const link = linkOf(from, region.Region);
      return link ? { from, link } : [];
    });
  const fromHere = (/** @type {Region} */ { NodesQueried, NodesReachable }) =>
    NodesQueried > 0 ? `${NodesReachable} of ${count(NodesQueried, "node")}` : "Not checked";
  const fromPeers = (/** @type {Region} */ region) => {
    const views = linksTo(region).map(({ from, link }) => {
      if (["up", "below_floor"].includes(link.State)) return badge(`${from.Region}: now`, "ok");
      if (link.LastHeardMs === undefined) return badge(`${from.Region}: unknown`, "neutral");
      return badge(
        `${from.Region}: ${shortDuration(link.LastHeardMs / 1000)} ago`,
        link.State === "silent" ? "danger" : "warning",
      );
    });
    return views.length > 0 ? h("div", { class: "row tags" }, views) : dash();
  };
  const dependents = (/** @type {Region} */ region) => {
    const counted = linksTo(region).filter(
      ({ from, link }) => !from.Witness && link.PrimaryKeys !== undefined,
    );
    if (counted.length === 0 || region.Witness) return dash();
    const keys = Math.max(...counted.map(({ link }) => link.PrimaryKeys ?? 0));
    const accounts = Math.max(...counted.map(({ link }) => link.HomeAccounts ?? 0));
    // Each peer counts only the keys of which it has a replica.
    return `${counted.length > 1 && keys > 0 ? "At least " : ""}${count(keys, "key")}, ${count(accounts, "account")}`;
  };
  /** @type {Column<Region>[]} */
  const columns = [
    { label: "Region", cell: (region) => regionName(region.Region) },
    { label: "State", cell: (region) => stateBadge(regionState(region)) },
    { label: "You reach", class: "nowrap", cell: fromHere },
    { label: "Last reached by its peers", cell: fromPeers },
    { label: "Without a primary", class: "nowrap", cell: dependents },
  ];
  return table({ label: "Evidence", columns, rows: Regions });
}

/**
 * Counts the council members that would remain, as the successor sees them.
 * @param {Region} successor
 * @param {string[]} lost
 */
function votes(successor, lost) {
  const peers = successor.Layout.Links.filter((link) => link.CouncilMember);
  const remaining = 1 + peers.filter((link) => !link.Lost && !lost.includes(link.Region)).length;
  const members = 1 + peers.length;
  return { remaining, members, isMajority: remaining * 2 > members };
}

/**
 * @param {Guide} guide
 * @param {Status} initial
 * @param {AbortSignal} signal
 */
function planForm(guide, initial, signal) {
  const boxes = initial.Regions.map(({ Region }) => ({ name: Region, box: checkbox(Region) }));
  const sites = initial.Regions.filter((region) => !region.Witness);
  const successorChoice = select(sites.map((region) => region.Region));
  const anyway = checkbox(
    ANYWAY,
    {},
    "Use this if its callers cannot reach it. Its unacknowledged changes may be rolled back.",
  );
  const majority = h("div", { class: "banners", role: "status" });
  const lost = () => boxes.filter(({ box }) => box.input.checked).map(({ name }) => name);
  // The form follows the evidence until the operator edits it.
  let isEdited = false;

  const update = () => {
    const status = latestStatus() ?? initial;
    if (!isEdited) {
      for (const { name, box } of boxes)
        box.input.checked = lostRegions(status).some((region) => region.Region === name);
    }
    const candidates = servingRegions(status).filter(
      (region) => !lost().includes(region.Region) && !region.Fenced,
    );
    for (const option of successorChoice.options)
      option.disabled = !candidates.some((region) => region.Region === option.value);
    if (successorChoice.selectedOptions[0]?.disabled !== false)
      successorChoice.value = candidates[0]?.Region ?? "";
    anyway.hidden = !status.Regions.some((region) => lost().includes(region.Region) && region.Layout.Up);
    const successor = regionNamed(status, successorChoice.value);
    updateChildren(
      majority,
      h("div", {}, successor && lost().length > 0 && majorityNotice(successor, lost())),
    );
  };

  /** @returns {Choice} */
  const choice = () => {
    const successor = regionNamed(latestStatus() ?? initial, successorChoice.value);
    if (lost().length === 0) throw new Error("Choose the regions to declare lost.");
    if (!successor || !isServing(successor)) throw new Error("No remaining region can take over now.");
    const BreakGlass = !votes(successor, lost()).isMajority;
    const AlthoughItAnswers = !anyway.hidden && anyway.input.checked;
    return { successor, plan: { Lost: lost(), Successor: successor.Region, AlthoughItAnswers, BreakGlass } };
  };
  const line = () => {
    const { successor, plan } = choice();
    return kmsctl(
      successor,
      ...promoteArguments(plan),
      "--dry-run",
      "--keys",
      plan.BreakGlass && "--break-glass",
    );
  };
  const onSubmit = async () => {
    const chosen = choice();
    const preview = await read(chosen.successor, "PreviewFailover", chosen.plan).catch((error) => {
      // The region's advice names an option of the command line.
      error.message = error.message.replace("pass --although-it-answers", `select "${ANYWAY}"`);
      throw error;
    });
    if (!signal.aborted) dryRunStep(guide, chosen, preview);
  };
  const element = form(
    { submit: "Run dry run", onSubmit },
    h(
      "div",
      { class: "grid" },
      h(
        "fieldset",
        {},
        h("legend", {}, "Regions to declare lost"),
        boxes.map(({ box }) => box),
      ),
      field("Successor", successorChoice, {
        hint: "It takes over the accounts, and every key of which it has a usable copy. Other keys go to the next region by name.",
      }),
    ),
    anyway,
    majority,
    command(line),
  );
  element.addEventListener("input", () => {
    isEdited = true;
    update();
  });
  successorChoice.selectedIndex = -1;
  watch(signal, update);
  return element;
}

/**
 * @param {Region} successor
 * @param {string[]} lost
 */
function majorityNotice(successor, lost) {
  const { remaining, members, isMajority } = votes(successor, lost);
  const tally = `${remaining} of ${count(members, "council member")} would remain`;
  if (isMajority)
    return notice(
      "ok",
      "A majority remains",
      h("p", {}, `${tally}, so the council can vote. Repeat your most recent revocations afterwards.`),
    );
  const text =
    `${tally}, so two operators must decide in its place (break-glass). All regions except ${successor.Region} are then ` +
    "declared lost, even those that are running, and even their acknowledged changes may be rolled back. " +
    "To stop a leaked credential, a block is enough.";
  return notice("danger", "No majority remains", h("p", {}, text));
}
