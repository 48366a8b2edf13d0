// Shows which calls would fail or gain access if one region stood in for another.

/** @import { Readiness, ReadinessFinding, Status } from "../../types/operator.js" */
/** @import { Page } from "../shared/router.js" */
/** @import { Column } from "../shared/table.js" */
import { fill, h } from "../shared/dom.js";
import { count } from "../shared/format.js";
import { field, form, select } from "../shared/forms.js";
import { table } from "../shared/table.js";
import { badge, card, codeBlock, command, loading, notice, page, time } from "../shared/ui.js";
import { contextOf, kmsctl, read } from "./api.js";
import { runbook, withCode } from "./parts/problems.js";
import { regionNamed, regionToAsk, servingRegions } from "./parts/regions.js";
import { completeStatus } from "./status.js";

const FINDINGS_MAX = 100;
const ROWS_MAX = 20;

/** @type {Column<ReadinessFinding["Affected"][number]>[]} */
const COLUMNS = [
  {
    label: "Key",
    cell: (row) => [row.Alias, row.Key].map((name) => name && h("div", { class: "mono break" }, name)),
  },
  { label: "Principal", cell: (row) => h("span", { class: "break" }, row.Principal ?? "All") },
  {
    label: "Actions",
    cell: (row) => {
      const example = Object.entries(row.Example)
        .map((pair) => pair.join("="))
        .join(", ");
      return [
        row.Actions.join(", ") || "All",
        example && h("div", { class: "muted small break" }, `For example, with ${example}`),
      ];
    },
  },
  {
    label: "Key last used",
    class: "nowrap",
    cell: (row) => (row.LastUsedAt ? time(row.LastUsedAt, { relative: true }) : "Never"),
  },
];

/** @type {Page} */
export async function readinessPage() {
  const status = await completeStatus();
  const heading = {
    title: "Readiness",
    subtitle:
      "Finds the calls that would fail or gain access if a region were lost. The check changes nothing.",
  };
  const names = servingRegions(status).map((region) => region.Region);
  if (names.length < 2) {
    const text = h("p", {}, "The check compares the decisions of both, so run it before an outage.");
    return page(heading, notice("info", "Two regions must be serving", text));
  }
  const lost = select(names, { value: names[0] });
  const to = select(names, { value: names[1] });
  const result = h("div", { class: "stack", "aria-live": "polite" });
  const onSubmit = async () => {
    fill(result, loading("Comparing the regions"));
    try {
      const report = await read(regionToAsk(status, lost.value), "Readiness", {
        Regions: { Lost: lost.value, To: to.value },
        ToContext: contextOf(regionToAsk(status, to.value)),
      });
      fill(result, reportView(report, status));
    } catch (error) {
      fill(result);
      throw error;
    }
  };
  return page(
    heading,
    card(
      {},
      form(
        { submit: "Check readiness", onSubmit },
        h("div", { class: "grid" }, field("Region to lose", lost), field("Stand-in", to)),
        command(() => kmsctl(undefined, "disaster", "readiness", "--lost", lost.value, "--to", to.value)),
      ),
    ),
    result,
  );
}

/**
 * @param {Readiness} report
 * @param {Status} status
 */
function reportView({ Lost, To, Samples, Truncated, Findings }, status) {
  const manual = h("p", {}, runbook("docs/operations/prepare.md"));
  if (Findings.length === 0) {
    const text = h("p", {}, `Both regions decided ${count(Samples, "sample call")} alike.`);
    return notice("ok", `${To} is ready to stand in for ${Lost}`, text, manual);
  }
  return [
    notice(
      "warning",
      `${count(Findings.length, "finding")} for ${To} standing in for ${Lost}`,
      h("p", {}, "Review each command before you run it, and then check again."),
      Truncated && h("p", {}, "The check stopped early, so there may be more."),
      Findings.length > FINDINGS_MAX &&
        h("p", {}, `This page shows the first ${FINDINGS_MAX}. The command above lists all.`),
      manual,
    ),
    Findings.slice(0, FINDINGS_MAX).map((finding, index) => findingView(finding, index + 1, status)),
  ];
}

/**
 * @param {ReadinessFinding} finding
 * @param {number} number
 * @param {Status} status
 */
function findingView({ Effect, Summary, Advice, AccountId, Commands, Affected }, number, status) {
  const lines = Commands.map(({ Region, Arguments }) =>
    kmsctl(undefined, "-c", regionNamed(status, Region)?.Layout.Context ?? Region, ...Arguments),
  );
  const effect = Effect === "fails" ? badge("Fails", "danger") : badge("Gains access", "warning");
  return card(
    {},
    h(
      "div",
      { class: "stack tight" },
      h("p", { class: "strong break" }, effect, " ", Summary),
      Affected.length > 0 &&
        table({ label: `Calls of finding ${number}`, columns: COLUMNS, rows: Affected.slice(0, ROWS_MAX) }),
      Affected.length > ROWS_MAX &&
        h("p", { class: "muted" }, `The first ${ROWS_MAX} of ${count(Affected.length, "row")}`),
      h("p", {}, withCode(Advice)),
      lines.length > 0 && [
        AccountId && h("p", { class: "muted" }, `With a context of account ${AccountId}:`),
        codeBlock(lines.join("\n"), { label: `commands for finding ${number}` }),
      ],
    ),
  );
}
