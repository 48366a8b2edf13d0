// The step of a failback that shows disputed settings, and applies or discards the rolled-back changes.

/** @import { Dispute, Region } from "../../../types/operator.js" */
/** @import { Column } from "../../shared/table.js" */
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { table } from "../../shared/table.js";
import { button, command, load, notice, toast } from "../../shared/ui.js";
import { kmsctl, read } from "../api.js";
import { change } from "../change.js";
import { withCode } from "../parts/problems.js";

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
  const actions = (/** @type {{ Key: string }} */ { Key }) => {
    const target = () => h("span", { class: "visually-hidden" }, ` the changes to ${Key}`);
    const apply = button(["Apply", target()], () => settle(true, Key), { small: true });
    return h(
      "div",
      { class: "row end buttons" },
      apply,
      button(["Discard", target()], () => settle(false, Key), { small: true }),
    );
  };
  /** @type {Column<{ Key: string, PrimaryRegion: string, Undone: string }>[]} */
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
      "Applying restores the rotation settings and replicas of keys whose primary is back. Key owners must repeat moves, " +
      "imports and on-demand rotations themselves. Discard what remains.";
    return [
      h("p", {}, text),
      h("div", { class: "stack scrolling" }, table({ label: "Rolled-back changes", columns, rows: Keys })),
      Count > Keys.length &&
        h("p", { class: "muted" }, `These are the first ${Keys.length} of ${count(Count, "key")}.`),
      h(
        "div",
        { class: "row" },
        button("Apply all again", () => settle(true), { kind: "primary" }),
        button("Discard all", () => settle(false)),
      ),
      listing,
    ];
  });
  return view;
}

/** @param {Region} region The region that has returned. */
export function disputesView(region) {
  const mono = (/** @type {string} */ text) => h("span", { class: "mono break" }, text);
  /** @type {Column<Dispute>[]} */
  const columns = [
    { label: "Resource", cell: (row) => mono(row.Arn) },
    { label: "Setting", cell: (row) => mono(row.Setting) },
    { label: "Current", cell: (row) => mono(row.CurrentValue ?? "(not set)") },
    { label: "Returned", cell: (row) => mono(row.ReturnedValue ?? "(removed)") },
    { label: "In effect", cell: (row) => (row.Enforced ? "Both" : "Current") },
    { label: "Settle in", cell: (row) => row.ManagingRegion },
  ];
  return load(async () => {
    const { Disputes, Count } = await read(region, "Disputes", {});
    if (Count === 0) return [];

    const text =
      "Take the returned values with `kmsctl disaster adopt ARN`, or keep the current ones with `kmsctl disaster discard ARN`.";
    return [
      notice("danger", count(Count, "disputed setting"), h("p", {}, withCode(text))),
      h("div", { class: "stack scrolling" }, table({ label: "Disputed settings", columns, rows: Disputes })),
      Count > Disputes.length && h("p", { class: "muted" }, `These are the first ${Disputes.length}.`),
    ];
  });
}
