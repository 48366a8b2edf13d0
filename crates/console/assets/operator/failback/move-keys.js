// The step of a failback that moves the primary keys and the accounts back, with a dry run for each region that
// took them over.

/** @import { Failback, KeyReplication, Region, Status } from "../../../types/operator.js" */
/** @import { Column } from "../../shared/table.js" */
import { fill, h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { table } from "../../shared/table.js";
import { badge, button, command, load, notice } from "../../shared/ui.js";
import { kmsctl, read } from "../api.js";
import { change } from "../change.js";
import { isServing } from "../parts/regions.js";

/** @type {Column<KeyReplication>[]} */
const KEY_COLUMNS = [
  { label: "Key", cell: (key) => h("span", { class: "mono break" }, key.KeyId) },
  { label: "Account", class: "nowrap", cell: (key) => key.Arn.split(":")[4] },
];

/** @type {Column<Failback["Refused"][number]>[]} */
const REFUSAL_COLUMNS = [
  { label: "Key", cell: (refusal) => h("span", { class: "mono break" }, refusal.Key) },
  { label: "Reason", class: "wide", cell: (refusal) => refusal.Reason },
];

/**
 * @param {Region} returned
 * @param {Status} status
 * @param {() => Promise<void>} onMoved
 */
export function moveKeysView(returned, status, onMoved) {
  const holders = status.Regions.filter((region) => region !== returned && !region.Witness);
  return h(
    "div",
    { class: "holders" },
    holders.map((holder) => holderView(holder, returned.Region, onMoved)),
  );
}

/**
 * @param {Region} holder
 * @param {string} target
 * @param {() => Promise<void>} onMoved
 */
function holderView(holder, target, onMoved) {
  const heading = () => h("h3", {}, `From ${holder.Region}`);
  if (!isServing(holder)) return h("div", { class: "row" }, heading(), badge("Cannot be queried", "warning"));
  const line = kmsctl(holder, "disaster", "give-back", target);
  const result = h("div", { class: "stack banners", role: "status" });
  const move = async () => {
    fill(
      result,
      outcomeView(await change(holder, "FailBack", { Region: target }, line), holder.Region, target),
    );
    await Promise.all([preview.reload(), onMoved()]);
  };
  const preview = load(async () => {
    const { Keys, Count, Truncated, Accounts } = await read(holder, "PreviewFailback", { Region: target });
    if (Count === 0 && !Truncated && Accounts === 0)
      return h("div", { class: "row" }, heading(), badge("No keys left to move", "ok"));
    const summary = `Dry run: ${Truncated ? "at least " : ""}${keysAndAccounts(Count, Accounts)} would move to ${target}`;
    return [
      h(
        "div",
        { class: "row spread" },
        h("div", {}, heading(), h("p", { class: "muted" }, summary)),
        button(["Move keys back", h("span", { class: "visually-hidden" }, ` from ${holder.Region}`)], move, {
          kind: "primary",
        }),
      ),
      Keys.length > 0 &&
        h(
          "div",
          { class: "stack scrolling" },
          table({ label: `Keys in ${holder.Region}`, columns: KEY_COLUMNS, rows: Keys }),
        ),
      command(line),
    ];
  });
  return h("div", { class: "stack" }, preview, result);
}

/**
 * @param {Failback} outcome
 * @param {string} holder
 * @param {string} target
 */
function outcomeView(
  { Moved, Unfinished, Refused, MovedAccounts, UnfinishedAccounts, AccountsProblem },
  holder,
  target,
) {
  const isComplete = Unfinished === 0 && Refused.length === 0 && !AccountsProblem;
  const title = `${count(Moved, "key")} moved to ${target}`;
  return [
    notice(
      isComplete ? "ok" : "warning",
      title,
      Unfinished > 0 &&
        h(
          "p",
          {},
          `${target} has neither accepted nor declined ${count(Unfinished, "key")} yet. Repeat this step.`,
        ),
      MovedAccounts > 0 && h("p", {}, `${target} manages ${count(MovedAccounts, "account")} again.`),
      AccountsProblem &&
        h(
          "p",
          {},
          `${target} does not manage its accounts yet: ${AccountsProblem}.`,
          UnfinishedAccounts > 0 && " Repeat this step.",
        ),
      Refused.length > 0 &&
        h("p", {}, `The keys below stay in ${holder}. Fix the causes, and repeat this step.`),
    ),
    Refused.length > 0 &&
      table({ label: `Keys that stay in ${holder}`, columns: REFUSAL_COLUMNS, rows: Refused }),
  ];
}

/**
 * @param {number} keys
 * @param {number} accounts
 */
function keysAndAccounts(keys, accounts) {
  return accounts > 0 ? `${count(keys, "key")} and ${count(accounts, "account")}` : count(keys, "key");
}
