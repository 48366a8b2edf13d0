// Shows and exports audit records, which have AWS CloudTrail's format.

/** @import { Child } from "./dom.js" */
/** @import { Column } from "./table.js" */
import { toCsv } from "./csv.js";
import { infoDialog } from "./dialog.js";
import { h } from "./dom.js";
import { count } from "./format.js";
import { field, input, select } from "./forms.js";
import { table } from "./table.js";
import { badge, copyable, dash, download, facts, jsonBlock, menu, notice, time, toast } from "./ui.js";

/**
 * @typedef {object} Identity
 * @property {string} [type]
 * @property {string} [arn]
 * @property {string} [accountId]
 * @property {string} [principalId]
 * @property {string} [userName]
 * @property {string} [accessKeyId]
 * @property {string} [invokedBy]
 * @property {{ sessionIssuer?: { type?: string, arn?: string, userName?: string } }} [sessionContext]
 *
 * @typedef {object} AuditRecord
 * @property {string} eventTime
 * @property {string} eventName
 * @property {string} [eventID]
 * @property {string} [eventSource]
 * @property {string} [eventType]
 * @property {string} [awsRegion]
 * @property {Identity} [userIdentity]
 * @property {string} [sourceIPAddress]
 * @property {string} [userAgent]
 * @property {string} [errorCode]
 * @property {string} [errorMessage]
 * @property {string} [requestID]
 * @property {boolean} [readOnly]
 * @property {string} [recipientAccountId]
 * @property {{ ARN: string, type?: string, accountId?: string }[]} [resources]
 * @property {Record<string, any> | null} [requestParameters]
 * @property {Record<string, any> | null} [responseElements]
 * @property {Record<string, any>} [serviceEventDetails]
 * @property {{ decidedBy?: string[], deniedAction?: string, deniedResource?: string, itemCount?: number }} [additionalEventData]
 *
 * @typedef {object} RecordOptions
 * @property {boolean} [account] Whether to show each record's account.
 * @property {boolean} [region] Whether to show each record's region.
 * @property {(arn: string) => string | undefined} [resourceHref] Returns the address of a resource's page.
 * @property {(record: AuditRecord) => string} [explanationHref] Returns the address that explains a denial.
 */

/** @param {AuditRecord} record */
export function isDenied(record) {
  return record.errorCode === "AccessDenied";
}

/**
 * Returns how many calls a record stands for. Each item of a batch counts as one.
 * @param {AuditRecord} record
 */
export function callsOf(record) {
  return record.additionalEventData?.itemCount ?? 1;
}

/** The kinds of callers whose names could be those of users. */
const CALLER_PREFIXES = new Map([
  ["WebIdentityUser", "web-identity:"],
  ["ProxyStore", "proxy-store:"],
]);

/**
 * Returns a short name for the caller, which searches accept. A role's session is `ROLE/SESSION`.
 * @param {AuditRecord} record
 */
export function callerOf({ userIdentity: who = {} }) {
  const role = who.type === "AssumedRole" && who.arn?.split("/").at(-2);
  const name = who.userName ?? who.invokedBy ?? who.accountId ?? "";
  return role ? `${role}/${name}` : `${CALLER_PREFIXES.get(who.type ?? "") ?? ""}${name}`;
}

/** @param {AuditRecord} record */
function outcomeOf(record) {
  if (isDenied(record)) return badge("Denied", "danger");
  return record.errorCode
    ? badge(record.errorCode.replace(/Exception$/, ""), "warning")
    : badge("Succeeded", "ok");
}

/**
 * @param {AuditRecord} record
 * @param {RecordOptions} options
 * @param {(arn: string) => string} textOf
 */
function resourcesOf({ resources = [] }, { resourceHref }, textOf) {
  if (resources.length === 0) return dash();
  return resources.map(({ ARN }) => {
    const href = resourceHref?.(ARN);
    return h("div", { class: "mono break", title: ARN }, href ? h("a", { href }, textOf(ARN)) : textOf(ARN));
  });
}

/**
 * @param {RecordOptions} options
 * @returns {Column<AuditRecord>[]}
 */
export function recordColumns(options = {}) {
  const opener = (/** @type {AuditRecord} */ record) =>
    h(
      "button",
      { type: "button", class: "link", onclick: () => showRecord(record, options) },
      callsOf(record) > 1 ? `${record.eventName} ×${callsOf(record)}` : record.eventName,
    );
  const shorten = (/** @type {string} */ arn) => arn.split(":").slice(5).join(":") || arn;
  /** @type {(Column<AuditRecord> | false | undefined)[]} */
  const columns = [
    { label: "Event", class: "nowrap", cell: opener },
    { label: "Outcome", cell: outcomeOf },
    { label: "Time", class: "nowrap", cell: (record) => time(record.eventTime) },
    options.region && { label: "Region", class: "nowrap", cell: (record) => record.awsRegion },
    options.account && {
      label: "Account",
      class: "nowrap",
      cell: (record) => record.recipientAccountId ?? dash(),
    },
    { label: "Caller", cell: (record) => h("span", { class: "break" }, callerOf(record) || dash()) },
    { label: "Resource", class: "wide", cell: (record) => resourcesOf(record, options, shorten) },
  ];
  return columns.filter((column) => !!column);
}

/**
 * @param {AuditRecord[]} records
 * @param {RecordOptions & { empty?: Child }} options
 */
export function recordsTable(records, options = {}) {
  return table({
    label: "Audit records",
    columns: recordColumns(options),
    rows: records,
    empty: options.empty,
  });
}

/**
 * Shows a whole record in a dialog.
 * @param {AuditRecord} record
 * @param {RecordOptions} options
 */
export function showRecord(record, options = {}) {
  const href = isDenied(record) && options.explanationHref?.(record);
  const reasons = record.additionalEventData?.decidedBy;
  return infoDialog(
    { title: record.eventName, wide: true },
    record.errorCode &&
      notice(
        isDenied(record) ? "danger" : "warning",
        record.errorCode,
        h("p", {}, record.errorMessage),
        href && h("a", { href }, "Why was this denied?"),
      ),
    facts([
      ["Time", time(record.eventTime)],
      ["Outcome", outcomeOf(record)],
      record.additionalEventData?.itemCount && ["Items of a batch", callsOf(record)],
      ["Region", record.awsRegion],
      ["Caller", record.userIdentity?.arn ?? callerOf(record)],
      ["Source address", record.sourceIPAddress],
      ["Resources", resourcesOf(record, options, (arn) => arn)],
      ["User agent", record.userAgent],
      ["Decided by", reasons?.map((reason) => h("div", {}, reason))],
      ["Event ID", record.eventID && copyable(record.eventID, "event ID")],
    ]),
    jsonBlock(record, "record"),
  );
}

/** @type {Record<string, (record: AuditRecord) => string | undefined>} */
const CSV_COLUMNS = {
  Time: (record) => record.eventTime,
  Event: (record) => record.eventName,
  Service: (record) => record.eventSource,
  Region: (record) => record.awsRegion,
  Account: (record) => record.recipientAccountId,
  Caller: (record) => record.userIdentity?.arn ?? callerOf(record),
  "Access key": (record) => record.userIdentity?.accessKeyId,
  "Source address": (record) => record.sourceIPAddress,
  "User agent": (record) => record.userAgent,
  Resources: (record) => record.resources?.map((resource) => resource.ARN).join(" "),
  Parameters: (record) => (record.requestParameters ? JSON.stringify(record.requestParameters) : ""),
  "Error code": (record) => record.errorCode,
  "Error message": (record) => record.errorMessage,
  "Decided by": (record) => record.additionalEventData?.decidedBy?.join("; "),
  "Request ID": (record) => record.requestID,
  "Event ID": (record) => record.eventID,
  Calls: (record) => String(callsOf(record)),
};

/**
 * A menu that saves records as CSV or as JSON lines.
 * @param {() => AuditRecord[] | Promise<AuditRecord[]>} getRecords
 * @param {string} fileStem
 */
export function exportMenu(getRecords, fileStem) {
  /** @type {(extension: string, type: string, format: (records: AuditRecord[]) => string) => () => Promise<void>} */
  const saveAs = (extension, type, format) => async () => {
    const records = await getRecords();
    download(`${fileStem}.${extension}`, format(records), type);
    toast(`Exported ${count(records.length, "record")}.`);
  };
  const rowOf = (/** @type {AuditRecord} */ record) =>
    Object.values(CSV_COLUMNS).map((column) => String(column(record) ?? ""));
  const csv = saveAs("csv", "text/csv", (records) =>
    toCsv([Object.keys(CSV_COLUMNS), ...records.map(rowOf)]),
  );
  const lines = saveAs("jsonl", "application/jsonl", (records) =>
    records.map((record) => `${JSON.stringify(record)}\n`).join(""),
  );
  const items = [
    { label: "CSV for spreadsheets", action: csv },
    { label: "JSON lines with whole records", action: lines },
  ];
  return menu("Export", items, { icon: "download" });
}

/** Each range's name in an address, its label, and its length in hours. */
const RANGES = /** @type {const} */ ([
  ["1h", "Last hour", 1],
  ["24h", "Last 24 hours", 24],
  ["7d", "Last 7 days", 7 * 24],
  ["30d", "Last 30 days", 30 * 24],
  ["all", "All records", undefined],
  ["custom", "Custom range", undefined],
]);

/**
 * Fields for a time range. `query()` returns the parameters of an address from which it can be restored.
 * @param {URLSearchParams} query
 */
export function timeRange(query) {
  const initial = RANGES.find(([name]) => name === query.get("range"))?.[0] ?? "all";
  const choice = select(
    RANGES.map(([name, label]) => [name, label]),
    { value: initial },
  );
  const from = input({ type: "datetime-local", step: 1, value: toLocalTime(query.get("from")) });
  const to = input({ type: "datetime-local", step: 1, value: toLocalTime(query.get("to")) });
  const custom = h("div", { class: "row" }, field("From", from), field("To", to));
  const showCustom = () => {
    custom.hidden = choice.value !== "custom";
  };
  choice.addEventListener("change", showCustom);
  showCustom();
  /** @returns {{ start?: Date, end?: Date }} */
  const value = () => {
    const [start, end] = [from, to].map((control) => (control.value ? new Date(control.value) : undefined));
    if (choice.value === "custom") return { start, end };
    const hours = RANGES.find(([name]) => name === choice.value)?.[2];
    return { start: hours ? new Date(Date.now() - hours * 3_600_000) : undefined };
  };
  return {
    element: h("div", { class: "contents" }, field("Time range", choice), custom),
    value,
    /** @returns {Record<string, string>} */
    query() {
      if (choice.value !== "custom") return { range: choice.value };
      const { start, end } = value();
      return { range: "custom", from: start?.toISOString() ?? "", to: end?.toISOString() ?? "" };
    },
  };
}

/**
 * Converts ISO 8601 text to the value of a `datetime-local` input, which is empty for invalid text.
 * @param {string | null} text
 */
export function toLocalTime(text) {
  const date = new Date(text ?? "");
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  return Number.isNaN(local.getTime()) ? "" : local.toISOString().slice(0, 19);
}

/**
 * Explains what a search for this resource selects, if it is an alias.
 * @param {string} [resource]
 */
export function aliasNotice(resource = "") {
  const text = resource.startsWith("alias/")
    ? "An alias selects the key that it points to now, if any. Its ARN finds the keys that it pointed to before."
    : "An alias ARN selects calls on the alias itself. Search for alias/NAME to see the calls on its key.";
  return /(^|:)alias\//.test(resource) && notice("info", undefined, text);
}
