// The step of a failback that lists what needs a decision, and what was applied without one.

/** @import { Region, RolledBack, Status } from "../../../types/operator.js" */
/** @import { Column } from "../../shared/table.js" */
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { table } from "../../shared/table.js";
import { button, command, load, notice, toast } from "../../shared/ui.js";
import { kmsctl, read } from "../api.js";
import { change } from "../change.js";
import { bestNode, isServing } from "../parts/regions.js";
import { lostRevocationsView } from "./lost-revocations.js";
import { mergedChangesView } from "./merged.js";

/**
 * @param {Region} region The region that has returned.
 * @param {Status} status
 */
export function reviewView(region, status) {
  const sites = status.Regions.filter((site) => !site.Witness && isServing(site));
  // Only a key's primary can make changes again, and only these. The key's owner must repeat the others.
  const canApply = (/** @type {RolledBack} */ { PrimaryRegion, RotationPeriodDays, ReplicaRegions }) =>
    PrimaryRegion === region.Region && (RotationPeriodDays !== undefined || ReplicaRegions.length > 0);
  /**
   * @param {boolean} adopts
   * @param {string} [key] The only key to settle.
   */
  const settle = async (adopts, key) => {
    const line = kmsctl(region, "disaster", adopts ? "adopt" : "discard", key ?? "--all");
    try {
      const name = adopts ? "AdoptRolledBackChanges" : "DiscardRolledBackChanges";
      const { Left } = await change(region, name, key ? { One: key } : "All", line);
      if (Left.length > 0)
        toast(`Changes remain for ${count(Left.length, "key")}. Their owners must repeat them.`, "warning");
      else toast(adopts ? "The changes are in effect again." : "The changes are discarded.");
    } finally {
      // A failure for one key leaves the others settled.
      await view.reload();
    }
  };
  const actions = (/** @type {RolledBack} */ row) => {
    const { Key } = row;
    const target = () => h("span", { class: "visually-hidden" }, ` the changes to ${Key}`);
    const apply = canApply(row) && button(["Apply", target()], () => settle(true, Key), { small: true });
    return h(
      "div",
      { class: "row end buttons" },
      apply,
      button(["Discard", target()], () => settle(false, Key), { small: true }),
    );
  };
  /** @type {Column<RolledBack>[]} */
  const columns = [
    { label: "Key", cell: (row) => h("span", { class: "mono break" }, row.Key) },
    { label: "Rolled back", class: "wide", cell: (row) => row.Undone },
    { label: "Actions", class: "actions", cell: actions },
  ];
  /** @type {ReturnType<typeof load>} */
  const view = load(async () => {
    const reload = () => view.reload();
    const [{ Keys, Count }, lost, merged] = await Promise.all([
      read(region, "RolledBackChanges", {}),
      lostRevocationsView(region, reload),
      mergedChangesView(sites, region, reload),
    ]);
    const listing = command(kmsctl(region, "disaster", "review"));
    if (Count === 0) {
      const isEmpty = !lost && !merged && !sites.some((site) => bestNode(site)?.Health?.DisputedResources);
      return [isEmpty && notice("ok", "No rolled-back changes to review"), lost, merged, listing];
    }
    const text =
      "Applying restores the rotation settings and replicas of keys whose primary is back. Key owners must repeat all " +
      "other changes themselves. Discard what remains.";
    return [
      h("p", {}, text),
      h("div", { class: "stack scrolling" }, table({ label: "Rolled-back changes", columns, rows: Keys })),
      Count > Keys.length &&
        h("p", { class: "muted" }, `These are the first ${Keys.length} of ${count(Count, "key")}.`),
      h(
        "div",
        { class: "row" },
        Keys.some(canApply) && button("Apply all again", () => settle(true), { kind: "primary" }),
        button("Discard all", () => settle(false)),
      ),
      lost,
      merged,
      listing,
    ];
  });
  return view;
}
