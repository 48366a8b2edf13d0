// The Usage tab: the key's last use, and its calls according to the audit trail.

/** @import { AuditRecord } from "../../../shared/audit.js" */
/** @import { Key } from "../calls.js" */
/** @import { Tab } from "../key.js" */
import { callerOf, callsOf, recordsTable } from "../../../shared/audit.js";
import { fill, h, refill } from "../../../shared/dom.js";
import { count, formatTime } from "../../../shared/format.js";
import { select } from "../../../shared/forms.js";
import { href } from "../../../shared/router.js";
import { pagedTable } from "../../../shared/table.js";
import { button, card, command, empty, facts, linkButton, load, notice } from "../../../shared/ui.js";
import { awsCommand, lookupEvents, session } from "../../api.js";
import { RECORD_LINKS } from "../../audit/links.js";
import { serverNow } from "../../clock.js";
import { PAGE_ROWS } from "../calls.js";
import { CRYPTOGRAPHIC_OPERATIONS } from "../model.js";
import { lastUse } from "../parts.js";
import { usageChart } from "./usage-chart.js";

/** LookupEvents returns 50 records at a time, so a busy key's records are read in batches of this many calls. */
const BATCH_CALLS = 10;
const RECORDS_MAX = 5000;
const LATEST_ROWS = 8;

const RANGES = [
  { label: "Last hour", hours: 1, bars: 60 },
  { label: "Last 24 hours", hours: 24, bars: 48 },
  { label: "Last 7 days", hours: 168, bars: 56 },
  { label: "Last 30 days", hours: 720, bars: 60 },
];

/**
 * Returns whether a record is a use, a change or a failure. Viewing a key is audited too, and those records
 * would crowd out the rest.
 * @param {AuditRecord} record
 */
function isNotable({ eventName, errorCode, readOnly }) {
  return CRYPTOGRAPHIC_OPERATIONS.has(eventName) || errorCode !== undefined || !readOnly;
}

/** @param {AuditRecord} record */
function operationOf(record) {
  return record.eventName;
}

/**
 * Counts the records by one property, and lists every value, the most frequent first.
 * @param {string} label
 * @param {AuditRecord[]} records
 * @param {(record: AuditRecord) => string} property
 * @param {(record: AuditRecord) => string} [detail] Its distinct values are shown below each name.
 */
function countsTable(label, records, property, detail) {
  /** @type {Map<string, { name: string, calls: number, failed: number, details: Set<string> }>} */
  const counts = new Map();
  for (const record of records) {
    const name = property(record) || "Unknown";
    const row = counts.get(name) ?? { name, calls: 0, failed: 0, details: new Set() };
    row.calls += callsOf(record);
    if (record.errorCode) row.failed += callsOf(record);
    if (detail) row.details.add(detail(record));
    counts.set(name, row);
  }
  const rows = [...counts.values()].sort((a, b) => b.calls - a.calls);
  return pagedTable({
    label: `Calls by ${label.toLowerCase()}`,
    columns: [
      {
        label,
        cell: (row) => [
          h("span", { class: "break" }, row.name),
          detail && h("div", { class: "muted small break" }, [...row.details].sort().join(", ")),
        ],
      },
      { label: "Calls", cell: (row) => row.calls, class: "number" },
      { label: "Failed", cell: (row) => row.failed, class: "number" },
    ],
    fetchPage: async (marker) => {
      const end = Number(marker ?? 0) + PAGE_ROWS;
      return {
        rows: rows.slice(end - PAGE_ROWS, end),
        next: end < rows.length ? String(end) : undefined,
        total: count(rows.length, label.toLowerCase()),
      };
    },
  });
}

/**
 * Reads and shows the newest records in a range.
 * @param {Key} key
 * @param {{ hours: number, bars: number }} range
 * @param {HTMLElement} details Receives the tables that stand below the chart.
 */
async function activity(key, { hours, bars }, details) {
  const end = serverNow().getTime();
  const start = end - hours * 3_600_000;
  /** @type {AuditRecord[]} */
  const records = [];
  /** @type {Set<string>} */
  const unsearched = new Set();
  /** @type {string | undefined} */
  let next;
  const chart = h("div", { class: "stack" });

  async function readBatch() {
    for (let calls = 0; calls < BATCH_CALLS && (calls === 0 || next); calls++) {
      const found = await lookupEvents({
        attribute: ["ResourceName", key.arn],
        start: new Date(start),
        next,
      });
      records.push(...found.records);
      for (const node of found.unsearched) unsearched.add(node);
      next = found.next;
    }
    const notable = records.filter(isNotable);
    // The chart covers only the time whose records were read, with at least a second for each bar.
    const loadedSince = next ? Date.parse(records.at(-1)?.eventTime ?? "") || end : start;
    refill(
      chart,
      unsearched.size > 0 && notice("warning", "Some records are missing", [...unsearched].join(" ")),
      notable.length > 0
        ? usageChart(notable, { start: Math.min(loadedSince, end - bars * 1000), end, bars })
        : empty({
            icon: "activity",
            title: next ? "No uses in the newest records" : "No uses in this period",
          }),
      next &&
        h(
          "div",
          { class: "row spread" },
          h(
            "span",
            { class: "muted" },
            `This shows only the newest ${records.length} records, back to ${formatTime(new Date(loadedSince))}.`,
          ),
          records.length < RECORDS_MAX && button("Read older records", readBatch, { small: true }),
        ),
    );
    fill(
      details,
      notable.length > 0 && [
        h(
          "div",
          { class: "columns" },
          card({ title: "Callers", flush: true }, countsTable("Caller", notable, callerOf, operationOf)),
          card({ title: "Operations", flush: true }, countsTable("Operation", notable, operationOf)),
        ),
        card(
          {
            title: "Latest calls",
            description:
              notable.length > LATEST_ROWS &&
              `The newest ${LATEST_ROWS} of ${count(notable.length, "record")}`,
            flush: true,
          },
          recordsTable(notable.slice(0, LATEST_ROWS), RECORD_LINKS),
        ),
      ],
    );
  }

  await readBatch();
  return chart;
}

/** @type {Tab} */
export function usageTab(key) {
  const period = select(
    RANGES.map((range) => range.label),
    { class: "period", "aria-label": "Period" },
  );
  const isNew = serverNow().getTime() / 1000 - (key.metadata?.CreationDate ?? 0) < 3600;
  period.selectedIndex = isNew ? 0 : 1;
  const chart = h("div", {});
  const below = h("div", {});
  const show = () => {
    const range = RANGES[period.selectedIndex];
    const details = h("div", { class: "stack" });
    fill(below, details);
    fill(chart, range && load(() => activity(key, range, details)));
  };
  period.addEventListener("change", show);
  show();
  const audit = linkButton(
    "Search all records",
    href(["audit"], { attribute: "ResourceName", value: key.arn }),
  );
  const lookup = { LookupAttributes: [{ AttributeKey: "ResourceName", AttributeValue: key.arn }] };
  return h(
    "div",
    { class: "stack" },
    card(
      {
        title: `Calls in ${session().region}`,
        description: [
          "From the audit trail, without reads of the key's settings.",
          key.metadata?.PartnerCopies && " Calls that a stand-in served are in that region's trail.",
        ],
        actions: [period, audit],
      },
      facts([["Last cryptographic use", load(() => lastUse(key.KeyId), { compact: true })]]),
      chart,
    ),
    below,
    command(
      [
        awsCommand("GetKeyLastUsage", { KeyId: key.KeyId }),
        awsCommand("LookupEvents", lookup, { service: "cloudtrail" }),
      ].join("\n"),
    ),
  );
}
