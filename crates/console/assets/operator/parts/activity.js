// Shows and exports the reports that sum up audit records: those by caller, and those on a leak.

/** @import { Activity } from "../../../types/operator.js" */
/** @import { Column } from "../../shared/table.js" */
import { h } from "../../shared/dom.js";
import { dash, time } from "../../shared/ui.js";
import { gapsNotice, reportExport } from "./report-export.js";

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
  const names = /** @type {(keyof Activity)[]} */ ([...members, ...ACTIVITY_MEMBERS]);
  const columns = Object.fromEntries(names.map((name) => [name, name]));
  return reportExport({ member, noun: "row", columns, readAll: async () => ({ rows, gaps }) });
}

/** @param {string[]} gaps */
export function incompleteNotice(gaps) {
  return gapsNotice("This answer is incomplete", gaps);
}
