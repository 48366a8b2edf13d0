// Exports the rows of a report, and names what the report lacks.

import { toCsv } from "../../shared/csv.js";
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { download, menu, notice, toast } from "../../shared/ui.js";

/**
 * Returns the text of a cell, as `kmsctl` prints it.
 * @param {unknown} value
 * @returns {string}
 */
function cellText(value) {
  if (Array.isArray(value)) return value.join(", ");
  if (value && typeof value === "object") {
    return Object.entries(value)
      .map(([name, text]) => `${name}=${text}`)
      .join(" ");
  }
  return String(value ?? "");
}

/**
 * A menu that saves a whole report as CSV or JSON, in the same form as the command line.
 * @template Row
 * @param {object} report
 * @param {string} report.member The JSON member that lists the rows.
 * @param {string} report.noun What a row is.
 * @param {Record<string, keyof Row>} report.columns The member for each heading of the CSV.
 * @param {() => Promise<{ rows: Row[], gaps: string[] }>} report.readAll
 */
export function reportExport({ member, noun, columns, readAll }) {
  /** @type {(extension: string, type: string, format: (rows: Row[], gaps: string[]) => string) => () => Promise<void>} */
  const saveAs = (extension, type, format) => async () => {
    const { rows, gaps } = await readAll();
    download(`${member.toLowerCase()}.${extension}`, format(rows, gaps), type);
    if (gaps.length > 0) toast(`The export is incomplete: ${gaps.join("; ")}.`, "danger");
    else toast(`Exported ${count(rows.length, noun)}.`);
  };
  const cells = (/** @type {Row} */ row) => Object.values(columns).map((name) => cellText(row[name]));
  const headings = Object.keys(columns);
  const note = (/** @type {string} */ gap) => headings.map((_, at) => (at === 0 ? `incomplete: ${gap}` : ""));
  const csv = saveAs("csv", "text/csv", (rows, gaps) =>
    toCsv([headings, ...rows.map(cells), ...gaps.map(note)]),
  );
  const json = saveAs("json", "application/json", (rows, Gaps) => JSON.stringify({ [member]: rows, Gaps }));

  const items = [
    { label: "CSV for spreadsheets", action: csv },
    { label: "JSON", action: json },
  ];
  return menu("Export", items, { icon: "download" });
}

/**
 * @param {string} title
 * @param {string[]} gaps
 */
export function gapsNotice(title, gaps) {
  const lines = gaps.map((gap) => h("p", {}, `${gap}.`));
  return gaps.length > 0 && notice("warning", title, lines);
}
