// Searches the audit records of all accounts, at every site and in the archive. The criteria are in the address, so a
// search can be reloaded.

/** @import { AuditFilter, CallerActivity, Region, Status } from "../../types/operator.js" */
/** @import { AuditRecord } from "../shared/audit.js" */
/** @import { Column } from "../shared/table.js" */
/** @import { Page } from "../shared/router.js" */
import { aliasNotice, exportMenu, recordColumns, timeRange } from "../shared/audit.js";
import { h } from "../shared/dom.js";
import { count } from "../shared/format.js";
import { field, input, select } from "../shared/forms.js";
import { href, navigate } from "../shared/router.js";
import { table } from "../shared/table.js";
import { button, card, command, empty, linkButton, load, page, toast } from "../shared/ui.js";
import { kmsctl, read } from "./api.js";
import { ACTIVITY_COLUMNS, activityExport, incompleteNotice } from "./parts/activity.js";
import { completeStatus } from "./status.js";

/**
 * Each text criterion's option of `kmsctl audit search`, which is also its name in the address, its member
 * and its label.
 */
const TEXT_CRITERIA = /** @type {const} */ ([
  ["event", "EventName", "Operation", "Decrypt"],
  ["account", "AccountId", "Account", "ID or name"],
  ["user", "UserName", "Caller", "User, role, session or ARN"],
  ["access-key", "AccessKeyId", "Access key ID", ""],
  ["on", "Resource", "Resource", "Key ID, ARN or alias/NAME"],
  ["request-id", "RequestId", "Request ID", ""],
]);

/** The records that are shown at first, and that each "Load older records" adds. */
const STEP_RECORDS = 50;

/** The most records that a page holds or exports. */
const RECORDS_MAX = 2000;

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
  const selected = status.Regions.find((region) => region.Region === query.get("region"));
  const search = searchOf(selected ?? anyRegion(status), !selected, query);
  const subtitle = "Every call in every account, newest first. Your searches are recorded too.";
  return page(
    { title: "Audit search", subtitle },
    card({}, searchForm(status, query)),
    aliasNotice(query.get("on") ?? ""),
    query.get("by") === "caller" ? callersView(search) : recordsView(search),
  );
}

/**
 * Returns a region through whose context `kmsctl` finds all others.
 * @param {Status} status
 * @returns {Region}
 */
export function anyRegion({ Regions }) {
  const usable = Regions.filter((region) => region.Layout.Context && region.Reachability !== "unreachable");
  const region = usable.find((each) => !each.Witness) ?? usable[0] ?? Regions[0];
  if (!region) throw new Error("Your kmsctl.toml has no operator context.");
  return region;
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
  const by = select(
    [
      ["", "Each record"],
      ["caller", "Totals for each identity"],
    ],
    { value: query.get("by") ?? "" },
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
    navigate(
      href(["audit"], { region: region.value, kind: kind.value, by: by.value, ...range.query(), ...values }),
    );
  };
  return h(
    "form",
    { class: "criteria", role: "search", onsubmit },
    field("Region", region),
    range.element,
    field("Show", kind),
    field("List", by),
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
 * Returns a function that runs the search which an address describes, and one that shows its command.
 * @param {Region} region
 * @param {boolean} AllRegions
 * @param {URLSearchParams} query
 */
function searchOf(region, AllRegions, query) {
  const { filter, options } = criteriaOf(query);
  return {
    /** @param {number} [Limit] The number of records. Without it, they are summed up by caller. */
    run: (Limit) => read(region, "SearchAudit", { Filter: filter, AllRegions, Limit }),
    /** @param {string[]} more */
    footer(...more) {
      const line = kmsctl(region, "audit", "search", AllRegions && "--all-regions", ...options, ...more);
      return h("div", { class: "card-footer" }, command(line));
    },
  };
}

/** @param {string[]} gaps */
function noneFound(gaps) {
  return empty({
    title: gaps.length > 0 ? "No records found so far" : "No records match",
    text: "Values must match exactly.",
  });
}

/** @param {ReturnType<typeof searchOf>} search */
function recordsView(search) {
  const readAll = async () => {
    const { Records, Gaps, Truncated } = await search.run(RECORDS_MAX);
    const missing = Truncated ? [`it has only the newest ${count(Records.length, "record")}`, ...Gaps] : Gaps;
    if (missing.length > 0) toast(`The export is incomplete: ${missing.join("; ")}.`, "danger");
    return Records.map((text) => JSON.parse(text));
  };

  let wanted = STEP_RECORDS;
  const loadOlder = () => {
    wanted += STEP_RECORDS;
    return view.reload();
  };
  const view = load(async () => {
    const { Records, Gaps, Truncated } = await search.run(wanted);
    /** @type {AuditRecord[]} */
    const rows = Records.map((text) => JSON.parse(text));
    const older =
      wanted >= RECORDS_MAX
        ? "Narrow the search to see older records."
        : button("Load older records", loadOlder, { small: true });
    return [
      incompleteNotice(Gaps),
      card(
        {
          title: "Records",
          description: `${count(rows.length, "record")}${Truncated ? " so far" : ""}`,
          actions: rows.length > 0 && exportMenu(readAll, "audit"),
          flush: true,
        },
        table({ label: "Audit records", columns: columns(), rows, empty: noneFound(Gaps) }),
        Truncated && h("div", { class: "pager" }, older),
        search.footer(),
      ),
    ];
  });
  return view;
}

/** @param {ReturnType<typeof searchOf>} search */
function callersView(search) {
  /** @type {Column<CallerActivity>[]} */
  const columns = [
    { label: "Caller", class: "wide", cell: (row) => h("span", { class: "mono break" }, row.Who) },
    ...ACTIVITY_COLUMNS,
  ];
  return load(async () => {
    const { Callers: rows, Gaps, Truncated } = await search.run();
    const gaps = Truncated
      ? ["only the newest records are counted: narrow the search, or use kmsctl", ...Gaps]
      : Gaps;
    return [
      incompleteNotice(gaps),
      card(
        {
          title: "Callers",
          description: count(rows.length, "caller"),
          actions: rows.length > 0 && activityExport("Callers", ["Who"], rows, gaps),
          flush: true,
        },
        table({ label: "Callers", columns, rows, empty: noneFound(gaps) }),
        search.footer("--by-caller"),
      ),
    ];
  });
}
