// Shows the disputed settings of all sites, and settles each in the site that manages it.

/** @import { Dispute, Region, Status } from "../../../types/operator.js" */
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { diffView } from "../../shared/policy-diff.js";
import { button, command, load, notice, toast } from "../../shared/ui.js";
import { kmsctl, read } from "../api.js";
import { change } from "../change.js";
import { isServing } from "../parts/regions.js";

/** @param {Status} status */
export function disputesView(status) {
  const sites = status.Regions.filter((region) => !region.Witness && isServing(region));
  const view = load(async () => {
    const lists = await Promise.all(sites.map((site) => disputesOf(site, sites)));
    const entries = new Map(lists.flatMap(({ listed }) => listed).map((entry) => [keyOf(entry), entry]));
    if (entries.size === 0) return [];

    const text = "The returning region had other values for these settings. Choose one for each.";
    return [
      notice("danger", count(entries.size, "disputed setting"), h("p", {}, text)),
      [...entries.values()].map((dispute) =>
        disputeView(dispute, managerOf(dispute, sites), () => view.reload()),
      ),
      lists.some(({ isCut }) => isCut) && h("p", { class: "muted" }, "Settle these to see the others."),
    ];
  });
  return view;
}

/**
 * A site's list may lag behind that of the managing site, so it counts only for a site that cannot be asked.
 * @param {Region} site
 * @param {Region[]} sites
 */
async function disputesOf(site, sites) {
  const { Disputes, Count } = await read(site, "Disputes", {});
  const listed = Disputes.filter((dispute) => (managerOf(dispute, sites) ?? site) === site);
  return { listed, isCut: Count > Disputes.length };
}

/**
 * @param {Dispute} dispute
 * @param {Region[]} sites
 */
function managerOf(dispute, sites) {
  return sites.find((site) => site.Region === dispute.ManagingRegion);
}

/** @param {Dispute} dispute */
function keyOf({ Arn, Setting, ReturningRegion }) {
  return JSON.stringify([Arn, Setting, ReturningRegion]);
}

/**
 * @param {Dispute} dispute
 * @param {Region | undefined} manager
 * @param {() => Promise<void>} reload
 */
function disputeView(dispute, manager, reload) {
  const { Arn, Setting, ReturningRegion, ManagingRegion, Enforced } = dispute;
  const effect = Enforced
    ? "A call must be allowed with both values."
    : "The returned value has no effect yet.";
  return h(
    "div",
    { class: "stack tight", role: "group", "aria-label": `${Setting} of ${Arn}` },
    h("h3", { class: "mono break" }, `${Setting} of ${Arn}`),
    h("p", { class: "muted" }, `Returned by ${ReturningRegion}. ${effect}`),
    valuesView(dispute),
    manager
      ? choicesView(dispute, manager, reload)
      : h("p", {}, `Only ${ManagingRegion} can settle this, and it is not serving.`),
  );
}

/** @param {Dispute} dispute */
function valuesView({ Setting, CurrentValue, ReturnedValue }) {
  // A viewer gets a placeholder instead of each policy.
  const values = [CurrentValue, ReturnedValue];
  const isPolicy = /^(policy$|trust-policy$|inline-policy:)/.test(Setting);
  if (isPolicy && values.every((value) => value === undefined || value.trimStart().startsWith("{"))) {
    return [
      h("p", {}, "The returned policy differs from the current one as follows:"),
      diffView(CurrentValue ?? "", ReturnedValue ?? ""),
    ];
  }

  const mono = (/** @type {string} */ text) => h("span", { class: "mono break" }, text);
  return [
    h("p", {}, "Current: ", mono(CurrentValue ?? "(not set)")),
    h("p", {}, "Returned: ", mono(ReturnedValue ?? "(removed)")),
  ];
}

/**
 * @param {Dispute} dispute
 * @param {Region} manager
 * @param {() => Promise<void>} reload
 */
function choicesView({ Arn, Setting }, manager, reload) {
  const line = (/** @type {boolean} */ Adopt) =>
    kmsctl(manager, "disaster", Adopt ? "adopt" : "discard", Arn, `--setting=${Setting}`);
  const settle = async (/** @type {boolean} */ Adopt) => {
    await change(manager, "SettleDispute", { Arn, Setting, Adopt }, line(Adopt));
    toast(Adopt ? "The returned value is in effect." : "The current value stays.");
    await reload();
  };

  return [
    h(
      "div",
      { class: "row" },
      button("Take the returned value", () => settle(true)),
      button("Keep the current value", () => settle(false)),
    ),
    command(line(true)),
  ];
}
