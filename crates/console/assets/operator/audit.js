// Searches the audit trails of all accounts and regions. The criteria are in the address, so a search can be
// reloaded.

/** @import { AuditFilter, Region, Status } from "../../types/operator.js" */
/** @import { AuditRecord } from "../shared/audit.js" */
/** @import { Column } from "../shared/table.js" */
/** @import { Page } from "../shared/router.js" */
import { aliasNotice, exportMenu, recordColumns, timeRange } from "../shared/audit.js";
import { h } from "../shared/dom.js";
import { count } from "../shared/format.js";
import { field, input, select } from "../shared/forms.js";
import { href, navigate } from "../shared/router.js";
import { table } from "../shared/table.js";
import { button, card, command, empty, linkButton, load, notice, page, toast } from "../shared/ui.js";
import { kmsctl } from "./api.js";
import { MergedSearch, RECORDS_MAX } from "./parts/merged-search.js";
import { withCode } from "./parts/problems.js";
import { completeStatus } from "./status.js";

/**
 * Each text criterion's option of `kmsctl audit search`, which is also its name in the address, its member
 * and its label.
 */
const TEXT_CRITERIA = /** @type {const} */ ([
  ["event", "EventName", "Operation", "Decrypt"],
  ["account", "AccountId", "Account ID", ""],
  ["user", "UserName", "User or session", ""],
  ["access-key", "AccessKeyId", "Access key ID", ""],
  ["on", "Resource", "Resource", "Key ID, ARN or alias/NAME"],
  ["request-id", "RequestId", "Request ID", ""],
]);

/** The records that are shown at first, and that each "Load older records" adds. */
const STEP_RECORDS = 50;

/** Each kind of call: its option, its label and its filter. */
const KINDS = /** @type {const} */ ([
  ["", "All calls", {}],
  ["changes", "Changes", { ReadOnly: false }],
  ["denied", "Denied calls", { ErrorCode: "AccessDenied" }],
  ["failed", "Failed calls", { Failed: true }],
]);

/** @type {Page} */
export async function auditPage({ query }) {
  const status = await completeStatus();
  const regions = status.Regions.filter(
    (region) => !query.get("region") || region.Region === query.get("region"),
  );
  const subtitle = "Every call in every account, newest first. Your searches are recorded too.";
  return page(
    { title: "Audit search", subtitle },
    card({}, searchForm(status, query)),
    results(regions, query),
  );
}

/**
 * @param {Status} status
 * @param {URLSearchParams} query
 */
function searchForm(status, query) {
  const region = select([["", "All regions"], ...status.Regions.map((each) => each.Region)], {
    value: query.get("region") ?? "",
  });
  const kind = select(
    KINDS.map(([name, label]) => [name, label]),
    { value: query.get("kind") ?? "" },
  );
  const range = timeRange(query);
  const texts = TEXT_CRITERIA.map(([name, , label, placeholder]) => ({
    name,
    label,
    control: input({ value: query.get(name) ?? "", placeholder, maxlength: 2048 }),
  }));
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const values = Object.fromEntries(texts.map(({ name, control }) => [name, control.value.trim()]));
    navigate(href(["audit"], { region: region.value, kind: kind.value, ...range.query(), ...values }));
  };
  return h(
    "form",
    { class: "criteria", role: "search", onsubmit },
    field("Region", region),
    range.element,
    field("Show", kind),
    texts.map(({ label, control }) => field(label, control)),
    h(
      "div",
      { class: "row" },
      h("button", { class: "button primary" }, "Search"),
      linkButton("Clear", href(["audit"])),
    ),
  );
}

/**
 * Returns the filter that an address describes, and the matching options of `kmsctl audit search`.
 * @param {URLSearchParams} query
 */
function criteriaOf(query) {
  const { start, end } = timeRange(query).value();
  const [kind, , kindFilter] = KINDS.find(([name]) => name === query.get("kind")) ?? KINDS[0];
  /** @type {AuditFilter} */
  const filter = { ...kindFilter, From: start?.toISOString(), To: end?.toISOString() };
  const options = [
    kind !== "" && `--${kind}`,
    filter.From && `--since=${filter.From}`,
    filter.To && `--until=${filter.To}`,
  ];
  for (const [name, member] of TEXT_CRITERIA) {
    filter[member] = query.get(name) || undefined;
    options.push(filter[member] && `--${name}=${filter[member]}`);
  }
  return { filter, options };
}

/**
 * The usual columns, with the region below the time and the account below the caller, which leaves room for
 * key ids.
 * @returns {Column<AuditRecord>[]}
 */
function columns() {
  /** @type {Record<string, (record: AuditRecord) => string | undefined>} */
  const details = {
    Time: (record) => record.awsRegion, // Operators belong to no account, and their records have an id of zeros.
    Caller: (record) => record.userIdentity?.accountId?.replace(/^0+$/, ""),
  };
  return recordColumns().map((column) => ({
    ...column,
    cell: (record) => [
      column.cell(record),
      h("div", { class: "small muted" }, details[column.label]?.(record)),
    ],
  }));
}

/**
 * @param {Region[]} regions
 * @param {URLSearchParams} query
 */
function results(regions, query) {
  const { filter, options } = criteriaOf(query);
  const search = new MergedSearch(regions, filter);
  const commands = regions.map((region) => kmsctl(region, "audit", "search", ...options)).join("\n");
  const readAll = async () => {
    await search.advance(RECORDS_MAX);
    const older = search.hasMore() && `It has only the newest ${count(search.records.length, "record")}.`;
    const missing = [older, ...search.gaps].filter(Boolean);
    if (missing.length > 0) toast(`The export is incomplete. ${missing.join(" ")}`, "danger");
    void view.reload();
    return [...search.records];
  };
  let wanted = STEP_RECORDS;
  const loadOlder = () => {
    wanted = search.records.length + STEP_RECORDS;
    return view.reload();
  };
  const view = load(async () => {
    await search.advance(wanted);
    const { records, gaps } = search;
    const isFull = records.length >= RECORDS_MAX;
    const title = gaps.size > 0 || search.hasMore() ? "No records found so far" : "No records match";
    return [
      aliasNotice(filter.Resource),
      gaps.size > 0 &&
        notice(
          "warning",
          "Some audit trails were not searched",
          [...gaps].map((gap) => h("p", {}, gap)),
        ),
      card(
        {
          title: "Records",
          description: `${count(records.length, "record")}${search.hasMore() ? " so far" : ""}`,
          actions: records.length > 0 && exportMenu(readAll, "audit"),
          flush: true,
        },
        table({
          label: "Audit records",
          columns: columns(),
          rows: records,
          empty: empty({ title, text: "Values must match exactly." }),
        }),
        search.hasMore() &&
          h(
            "div",
            { class: "pager" },
            isFull
              ? "Narrow the search to see older records."
              : button("Load older records", loadOlder, { small: true }),
          ),
        h(
          "div",
          { class: "card-footer stack tight" },
          search.hasArchive &&
            h(
              "p",
              { class: "muted" },
              withCode(
                "The audit archive may hold older records. Search it with `kmsctl audit search --archive`.",
              ),
            ),
          command(commands),
        ),
      ),
    ];
  });
  return view;
}
