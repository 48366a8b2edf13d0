// The step of a failback that applies or discards the rolled-back changes.

/** @import { Region, RolledBack } from "../../../types/operator.js" */
/** @import { Column } from "../../shared/table.js" */
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { table } from "../../shared/table.js";
import { button, command, load, notice, toast } from "../../shared/ui.js";
import { kmsctl, read } from "../api.js";
import { change } from "../change.js";

/**
 * Whether the region can make some of a key's changes again without help. Only the key's owner can repeat the others.
 * @param {RolledBack} row
 */
function canApply({ RotationPeriodDays, ReplicaRegions }) {
  return RotationPeriodDays !== undefined || ReplicaRegions.length > 0;
}

/** @param {Region} region The region that has returned. */
export function reviewView(region) {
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
  const view = load(async () => {
    const { Keys, Count } = await read(region, "RolledBackChanges", {});
    const listing = command(kmsctl(region, "disaster", "review"));
    if (Count === 0) return [notice("ok", "No rolled-back changes to review"), listing];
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
      listing,
    ];
  });
  return view;
}
