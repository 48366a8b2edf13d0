// Searches and exports the account's audit records in this region.

/** @import { AuditRecord } from "../../shared/audit.js" */
/** @import { Context } from "../../shared/router.js" */
import { aliasNotice, exportMenu, isDenied, recordColumns, timeRange } from "../../shared/audit.js";
import { fill, h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { checkbox, field, input, select } from "../../shared/forms.js";
import { icon } from "../../shared/icons.js";
import { href, replaceAddress } from "../../shared/router.js";
import { pagedTable } from "../../shared/table.js";
import { card, command, empty, notice, page, toast } from "../../shared/ui.js";
import { awsCommand, lookupEvents, session } from "../api.js";
import { RECORD_LINKS } from "./links.js";

/** @typedef {{ attribute?: string[], start?: Date, end?: Date, onlyDenied?: boolean, signal: AbortSignal }} Search */

/** Each lookup attribute, its label, and an example of its value. "Changes" stands for `ReadOnly` = `false`. */
const ATTRIBUTES = [
  ["", "All events"],
  ["Changes", "Changes only"],
  ["EventName", "Event name", "Decrypt"],
  ["Username", "User, role or session", "alice"],
  ["ResourceName", "Resource", "Key ID, ARN or alias/NAME"],
  ["ResourceType", "Resource type", "AWS::KMS::Key"],
  ["AccessKeyId", "Access key", "AKIA…"],
  ["EventSource", "Service", "kms.amazonaws.com"],
  ["EventId", "Event ID", "UUID"],
];

/** LookupEvents cannot select denials, so the page filters. Each call returns up to 50 records. */
const PAGE_LIMITS = { records: 25, calls: 20 };
const EXPORT_LIMITS = { records: 10_000, calls: 200 };

/**
 * Reads records until it has `limits.records`, has made `limits.calls` calls, or has reached the oldest.
 * @param {Search} search
 * @param {string | undefined} from
 * @param {{ records: number, calls: number }} limits
 */
async function collect(search, from, limits) {
  /** @type {AuditRecord[]} */
  const rows = [];
  /** @type {Set<string>} */
  const unsearched = new Set();
  let next = from;
  let examined = 0;
  for (let calls = 0; calls < limits.calls && rows.length < limits.records; calls += 1) {
    const limit = search.onlyDenied ? undefined : Math.min(limits.records - rows.length, 50);
    const found = await lookupEvents({ ...search, limit, next });
    rows.push(...(search.onlyDenied ? found.records.filter(isDenied) : found.records));
    for (const text of found.unsearched) unsearched.add(text);
    examined += found.records.length;
    next = found.next;
    if (!next) break;
  }
  return { rows, next, examined, unsearched: [...unsearched] };
}

/** @param {string[]} unsearched */
export function unsearchedNotice(unsearched) {
  const lines = unsearched.map((text) => h("p", {}, text));
  return lines.length > 0 && notice("warning", "Some records may be missing", lines);
}

/** @param {Search} search */
function resultsOf(search) {
  const notices = h("div", { class: "padded stack", hidden: true });
  const fetchPage = async (/** @type {string | undefined} */ marker) => {
    const found = await collect(search, marker, PAGE_LIMITS);
    const isPartial = found.next && found.rows.length < PAGE_LIMITS.records;
    const text = `This page covers ${count(found.examined, "event")}. Choose Next to search older ones.`;
    const alias = search.attribute?.[0] === "ResourceName" && aliasNotice(search.attribute[1]);
    fill(notices, alias, unsearchedNotice(found.unsearched), isPartial && notice("info", undefined, text));
    notices.hidden = !notices.hasChildNodes();
    return found;
  };
  const none = empty({
    title: "No events match",
    text: "Values must match exactly. Try a longer time range.",
  });
  return [
    notices,
    pagedTable({ label: "Events", columns: recordColumns(RECORD_LINKS), fetchPage, empty: none }),
  ];
}

/** @param {Search} search */
async function recordsToExport(search) {
  const { rows, next, examined, unsearched } = await collect(search, undefined, EXPORT_LIMITS);
  if (next) {
    toast(
      `The export covers only the newest ${count(examined, "event")}. Use a shorter time range for more.`,
      "danger",
    );
  }
  if (unsearched.length > 0) toast(`The export is incomplete: ${unsearched.join("; ")}`, "danger");
  return rows;
}

/** @param {Context} context */
export function searchPage({ query, signal }) {
  const attribute = select(ATTRIBUTES, {
    value: ATTRIBUTES.find(([key]) => key === query.get("attribute"))?.[0],
  });
  const value = input({ value: query.get("value") });
  const valueField = h("div", { class: "grow" }, field("Value", value));
  const range = timeRange(query);
  const onlyDenied = checkbox("Denied only", { checked: query.has("denied") });
  const adaptValue = () => {
    const example = ATTRIBUTES[attribute.selectedIndex]?.[2];
    valueField.hidden = !example;
    Object.assign(value, { required: !!example, placeholder: example ?? "" });
  };
  attribute.addEventListener("change", adaptValue);
  adaptValue();

  /** @returns {Search} */
  const read = () => {
    const chosen = value.required ? [attribute.value, value.value.trim()] : undefined;
    const lookup = attribute.value === "Changes" ? ["ReadOnly", "false"] : chosen;
    return { attribute: lookup, ...range.value(), onlyDenied: onlyDenied.input.checked, signal };
  };
  let search = read();
  const results = h("div", {}, resultsOf(search));
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    search = read();
    const filters = { attribute: attribute.value, value: value.required ? value.value.trim() : "" };
    replaceAddress(href(["audit"], { ...filters, ...range.query(), denied: search.onlyDenied ? "1" : "" }));
    fill(results, resultsOf(search));
    equivalent.open = false;
  };
  const equivalent = command(() => commandFor(search));
  const toolbar = h(
    "form",
    { class: "toolbar", role: "search", onsubmit },
    field("Filter by", attribute),
    valueField,
    range.element,
    onlyDenied,
    h("button", { type: "submit", class: "button primary" }, icon("search"), "Search"),
  );
  const { account, region } = session();
  return page(
    {
      title: "Event history",
      subtitle: `The calls of account ${account} in ${region}, and other accounts' use of its keys.`,
      actions: exportMenu(() => recordsToExport(search), `events-${account}-${region}`),
    },
    card({ flush: true }, toolbar, results),
    equivalent,
  );
}

/** @param {Search} search */
function commandFor({ attribute, start, end }) {
  const request = {
    LookupAttributes: attribute && [{ AttributeKey: attribute[0], AttributeValue: attribute[1] }],
    StartTime: start?.toISOString(),
    EndTime: end?.toISOString(),
  };
  return awsCommand("LookupEvents", request, { service: "cloudtrail" });
}
