// Shows and exports the reports that sum up audit records: those by caller, and those on a leak.

/** @import { Activity } from "../../../types/operator.js" */
/** @import { Column } from "../../shared/table.js" */
import { toCsv } from "../../shared/csv.js";
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { dash, download, menu, notice, time, toast } from "../../shared/ui.js";

/** @param {Activity} activity */
function operationsOf({ Operations }) {
  return Object.entries(Operations).map(([name, calls]) => `${name} ×${calls}`);
}

/** @param {string[]} texts */
export function lines(texts) {
  return texts.length > 0 ? texts.map((text) => h("div", { class: "break" }, text)) : dash();
}

/** @type {Column<Activity>[]} */
export const ACTIVITY_COLUMNS = [
  {
    label: "Calls",
    class: "nowrap",
    cell: (row) => [
      String(row.Calls),
      row.Failed > 0 && h("div", { class: "small muted" }, `${row.Failed} failed`),
    ],
  },
  { label: "Operations", cell: (row) => lines(operationsOf(row)) },
  {
    label: "Last call",
    cell: (row) =>
      row.LastCall
        ? [time(row.LastCall), h("div", { class: "small muted" }, [...row.Sites, ...row.Sources].join(", "))]
        : dash(),
  },
];

/** The members of an activity in a CSV file. */
const ACTIVITY_MEMBERS = [
  "Calls",
  "Failed",
  "FirstCall",
  "LastCall",
  "Sites",
  "Sources",
  "Resources",
  "Operations",
];

/**
 * A menu that saves a report as CSV, or as the JSON that `kmsctl` prints.
 * @param {string} member The JSON member that lists the rows.
 * @param {string[]} members The members that precede the activity in the CSV file.
 * @param {Activity[]} rows
 * @param {string[]} gaps
 */
export function activityExport(member, members, rows, gaps) {
  /** @type {(extension: string, type: string, format: () => string) => () => void} */
  const saveAs = (extension, type, format) => () => {
    download(`${member.toLowerCase()}.${extension}`, format(), type);
    if (gaps.length > 0) toast(`The export is incomplete: ${gaps.join("; ")}.`, "danger");
    else toast(`Exported ${count(rows.length, "row")}.`);
  };
  const headings = [...members, ...ACTIVITY_MEMBERS];
  const cells = (/** @type {Activity} */ row) => {
    /** @type {Record<string, unknown>} */
    const values = { ...row, Operations: operationsOf(row) };
    return headings.map((name) => [values[name] ?? ""].flat().join(", "));
  };

  const csv = saveAs("csv", "text/csv", () => toCsv([headings, ...rows.map(cells)]));
  const json = saveAs("json", "application/json", () => JSON.stringify({ [member]: rows, Gaps: gaps }));
  const items = [
    { label: "CSV for spreadsheets", action: csv },
    { label: "JSON", action: json },
  ];
  return menu("Export", items, { icon: "download" });
}

/** @param {string[]} gaps */
export function incompleteNotice(gaps) {
  const sentences = gaps.map((gap) => h("p", {}, `${gap}.`));
  return gaps.length > 0 && notice("warning", "This answer is incomplete", sentences);
}
