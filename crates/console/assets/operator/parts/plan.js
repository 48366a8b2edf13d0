// Shows the steps that `kmsctl recover` would take.

/** @import { Status } from "../../../types/operator.js" */
import { h } from "../../shared/dom.js";
import { badge, card, command } from "../../shared/ui.js";
import { kmsctl } from "../api.js";
import { withCode } from "./problems.js";

/**
 * A plan is incomplete while a region has yet to respond, so it is not shown then.
 * @param {Status} status
 */
export function planCard({ Plan, Pending }) {
  if (Plan.length === 0 || Pending.length > 0) return undefined;

  const steps = Plan.map(({ Action, Decision, Description }) =>
    h(
      "li",
      {},
      withCode(`${Description} `),
      Action === "by_hand" && badge("By hand", "neutral"),
      Decision && badge("Your decision", "warning"),
    ),
  );
  return card(
    {
      title: "Recovery plan",
      description: "The command below takes these steps, and asks for each decision.",
    },
    h("ol", {}, steps),
    command(kmsctl(undefined, "recover")),
  );
}
