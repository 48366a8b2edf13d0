// The last step of a failover: the council's decision, and what remains to be done.

/** @import { Losses, Region, Status } from "../../../types/operator.js" */
/** @import { Page } from "../../shared/router.js" */
/** @import { Column } from "../../shared/table.js" */
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { href } from "../../shared/router.js";
import { table } from "../../shared/table.js";
import { card, command, empty, facts, linkButton, notice, page, steps, time } from "../../shared/ui.js";
import { kmsctl, read } from "../api.js";
import { snapshot } from "../parts/live.js";
import { runbook, withCode } from "../parts/problems.js";
import { bestNode, regionNamed, regionToAsk, servingRegions } from "../parts/regions.js";
import { completeStatus } from "../status.js";
import { STEPS, SUBTITLE } from "./guide.js";

/** @type {Page} */
export function resultPage({ query }) {
  const { view, controls } = snapshot(async () => {
    const status = await completeStatus();
    const region = regionToAsk(status, query.get("region"));
    const losses = await read(region, "Losses", {});
    if (losses.Resolution === 0) {
      const action = linkButton("Open guided failover", href(["failover"]));
      return card({}, empty({ icon: "globe", title: "No region has been declared lost", action }));
    }
    return [
      steps(STEPS, STEPS.length - 1),
      outcome(losses, region),
      h("div", { class: "columns" }, callersCards(region, losses, status), nextCard(region)),
    ];
  });
  return page({ title: "Failover", subtitle: SUBTITLE, actions: controls }, view);
}

/**
 * @param {Losses} losses
 * @param {Region} region
 */
function outcome(losses, region) {
  const lost = losses.Regions.filter(({ Resolution }) => Resolution === losses.Resolution);
  const remedy =
    "In a replica's region, run `kmsctl keys cancel-deletion` or import the key material. A dry run lists these keys.";
  return [
    losses.Waiting > 0
      ? notice(
          "warning",
          `Waiting for a primary: ${count(losses.Waiting, "key")}`,
          h("p", {}, withCode(remedy)),
        )
      : notice(
          "ok",
          "The failover is complete",
          h("p", {}, "Every key that has a usable copy has a primary again."),
        ),
    losses.Silent.length > 0 &&
      notice("warning", undefined, `${losses.Silent.join(", ")} did not report its keys.`),
    card(
      { title: `Resolution ${losses.Resolution}` },
      facts([
        [
          "Declared lost",
          lost.map(({ Region, Returned }) => (Returned ? `${Region} (returned)` : Region)).join(", "),
        ],
        ["Decided", time(losses.Time)],
        ["Requested by", losses.Operator],
        ["Reason", losses.Reason],
      ]),
      command(kmsctl(region, "disaster", "status")),
    ),
  ];
}

/**
 * Callers that have a stand-in must not move, because protected keys exist only under their owner's ARN.
 * @param {Region} successor
 * @param {Losses} losses
 * @param {Status} status
 */
function callersCards(successor, losses, status) {
  const lost = losses.Regions.filter(({ Returned }) => !Returned)
    .flatMap(({ Region }) => regionNamed(status, Region) ?? [])
    .filter((region) => !region.Witness);
  const staying = lost.flatMap(({ Region, StandIn }) => {
    // If the region was still running, the status can be too old to name its stand-in.
    const partner = servingRegions(status).find(
      (other) => Region in (bestNode(other)?.Health?.StandInPartners ?? {}),
    );
    const name = (StandIn ?? partner)?.Region;
    if (!name) return [];

    const title = StandIn?.Serving
      ? `The callers of ${Region} need no change`
      : `Send the callers of ${Region} to ${name}`;
    const route = StandIn?.Serving
      ? `${name} serves the callers of ${Region}.`
      : "Check that the load balancer has switched, or else change their endpoint.";
    const settings = `Keep their region name and key ARNs. Protected keys work only in calls that are signed for ${Region}.`;
    return card({ title }, h("p", {}, `${route} ${settings}`));
  });
  return [staying, staying.length < lost.length && moveCard(successor)];
}

/** @param {Region} region */
function moveCard({ Region }) {
  const rows = [
    ["Endpoint and region", `Point them at ${Region}, or another region that has replicas of their keys.`],
    ["Key ARNs", "Replace the region, or use the bare key ID."],
    ["Aliases and policies", "Each region has its own, unless the key is linked."],
    ["Credentials", "The same access keys work in every region."],
  ];
  /** @type {Column<string[]>[]} */
  const columns = [
    { label: "Setting", cell: ([name]) => h("span", { class: "strong" }, name) },
    { label: "Change", class: "wide", cell: ([, text]) => text },
  ];
  return card(
    { title: "Move the callers", flush: true },
    table({ label: "Settings of the callers", columns, rows }),
  );
}

/** @param {Region} region */
function nextCard({ Region }) {
  /** @type {(title: string, text: string, action: HTMLElement) => HTMLElement} */
  const item = (title, text, action) =>
    h(
      "div",
      { class: "stack tight" },
      h("h3", {}, title),
      h("p", { class: "muted" }, text),
      h("div", {}, action),
    );
  return card(
    { title: "Next steps" },
    item(
      "Check the access keys",
      "The last changes may not have left the lost region. Repeat recent revocations, and enable new keys that are inactive.",
      linkButton("See access keys", href(["accounts", "access-keys"], { region: Region }), { small: true }),
    ),
    item(
      "If the region returns with its disks",
      "Move the keys back, and review what was rolled back.",
      linkButton("Open guided failback", href(["failback"]), { small: true }),
    ),
    item(
      "If its disks are gone",
      "Restore it from a backup, or abandon it.",
      runbook("docs/runbooks/recover.md"),
    ),
  );
}
