// The second step of a failover: the result of the dry run.

/** @import { Failover } from "../../../types/operator.js" */
/** @import { Column } from "../../shared/table.js" */
/** @import { Choice, Guide } from "./guide.js" */
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { table } from "../../shared/table.js";
import { badge, button, card, empty, notice } from "../../shared/ui.js";
import { figures } from "../parts/figures.js";
import { withCode } from "../parts/problems.js";
import { confirmStep } from "./confirm.js";

const LISTED_KEYS_MAX = 200;

/** @type {Column<Failover["Keys"][number]>[]} */
const COLUMNS = [
  { label: "Key", cell: ({ Key }) => h("span", { class: "mono break" }, Key.split("/")[1]) },
  { label: "Account", class: "nowrap", cell: ({ Key }) => Key.split("/")[0] },
  { label: "New primary", class: "nowrap", cell: ({ Region }) => Region ?? badge("None", "warning") },
];

/**
 * @param {Guide} guide
 * @param {Choice} choice
 * @param {Failover} preview
 */
export function dryRunStep(guide, choice, preview) {
  const { Successors, Waiting, Keys } = preview;
  const total = Successors.reduce((sum, successor) => sum + successor.Keys, 0);
  const lost = choice.plan.Lost.join(", ");
  // Keys that would have no primary come first.
  const rows = [...Keys].sort((a, b) => Number(!!a.Region) - Number(!!b.Region)).slice(0, LISTED_KEYS_MAX);
  const next = () => confirmStep(guide, choice, preview, () => dryRunStep(guide, choice, preview));
  const stranded =
    "Every surviving replica of these keys is being created, pending deletion or pending import. You can continue: such a " +
    "key gets a primary once you run `kmsctl keys cancel-deletion` or import its material in a replica's region.";
  guide.show(1, () => [
    notice(
      "ok",
      `${count(total, "key")} would fail over from ${lost}`,
      h(
        "p",
        {},
        `The dry run has changed nothing. Keys that are neither protected nor replicated stay unavailable until ${lost} returns or is restored.`,
      ),
    ),
    Waiting > 0 &&
      notice("warning", `${count(Waiting, "key")} cannot fail over`, h("p", {}, withCode(stranded))),
    figures([
      ...Successors.map(({ Region, Keys: keys }) => ({
        label: `Keys to ${Region}`,
        value: keys.toLocaleString("en-US"),
      })),
      {
        label: "Keys without a primary",
        value: Waiting.toLocaleString("en-US"),
        tone: Waiting > 0 && "warning",
      },
      { label: "Accounts move to", value: choice.plan.Successor },
      { label: "Latest resolution", value: preview.Resolution },
    ]),
    card(
      {
        title: "Keys",
        description:
          rows.length < total + Waiting && `The first ${rows.length} of ${count(total + Waiting, "key")}`,
        flush: true,
      },
      h(
        "div",
        { class: "scrolling" },
        table({
          label: "Keys",
          columns: COLUMNS,
          rows,
          empty: empty({ icon: "key", title: "No key needs a new primary" }),
        }),
      ),
    ),
    h("div", { class: "row" }, button("Back", guide.restart), button("Continue", next, { kind: "primary" })),
  ]);
}
