// The dated record of each rehearsal of a restore.

/** @import { Rehearsal } from "../../../types/operator.js" */
/** @import { Column } from "../../shared/table.js" */
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { table } from "../../shared/table.js";
import { badge, card, command, time } from "../../shared/ui.js";
import { kmsctl, read } from "../api.js";
import { completeStatus } from "../status.js";
import { snapshot } from "./live.js";
import { regionToAsk, respondingRegions } from "./regions.js";
import { gapsNotice, reportExport } from "./report-export.js";

/** The most rehearsals that the card shows, and that an export has. */
const SHOWN_MAX = 10;
const EXPORTED_MAX = 30_000;

/** @type {Record<string, keyof Rehearsal>} */
const CSV_COLUMNS = {
  Time: "Time",
  Region: "Region",
  Outcome: "Outcome",
  Keys: "Keys",
  "Log index": "LogIndex",
  Backup: "Backup",
  "Backup time": "BackupTime",
  "Duration (ms)": "DurationMs",
  Problem: "Problem",
  "Event ID": "EventId",
};

/** @type {Column<Rehearsal>[]} */
const COLUMNS = [
  { label: "Time", class: "nowrap", cell: (row) => time(row.Time) },
  { label: "Region", class: "nowrap", cell: (row) => row.Region },
  {
    label: "Outcome",
    cell: (row) => (row.Outcome === "restored" ? badge("Restored", "ok") : badge("Failed", "danger")),
  },
  { label: "Backup of", class: "nowrap", cell: (row) => time(row.BackupTime) },
  {
    label: "Detail",
    class: "wide",
    cell: ({ Problem, Keys, LogIndex }) =>
      h("span", { class: "small break" }, Problem ?? `${count(Keys ?? 0, "key")}, to log index ${LogIndex}`),
  },
];

/**
 * Any site that responds can start the search of all regions.
 * @param {number} Limit
 */
async function newest(Limit) {
  const status = await completeStatus();
  return read(regionToAsk(status, null, respondingRegions(status)), "Rehearsals", { Limit });
}

async function readAll() {
  const { Rehearsals, Gaps, Truncated } = await newest(EXPORTED_MAX);
  const older = Truncated ? [`it has only the newest ${count(Rehearsals.length, "rehearsal")}`] : [];
  return { rows: Rehearsals, gaps: [...Gaps, ...older] };
}

export function rehearsalsCard() {
  const { view, controls } = snapshot(async () => {
    const { Rehearsals: rows, Gaps, Truncated } = await newest(SHOWN_MAX);
    return [
      table({ label: "Rehearsals", columns: COLUMNS, rows, empty: "No rehearsal was found" }),
      h(
        "div",
        { class: "card-footer stack tight" },
        gapsNotice("Some rehearsals may be missing", Gaps),
        Truncated && h("p", { class: "muted" }, "The export has the older rehearsals too."),
        command(kmsctl(undefined, "backup", "rehearsals")),
      ),
    ];
  });

  return card(
    {
      title: "Rehearsals",
      description:
        "Each leader regularly restores its backups in memory, and signs the result in the audit trail.",
      actions: [
        controls,
        reportExport({ member: "Rehearsals", noun: "rehearsal", columns: CSV_COLUMNS, readAll }),
      ],
      flush: true,
    },
    view,
  );
}
