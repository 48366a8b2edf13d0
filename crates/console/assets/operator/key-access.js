// Lists who can use a key, or which keys a principal can use. The question is in the address, so it can be reloaded.

/** @import { KeyAccess, KeyAccessReport, Status } from "../../types/operator.js" */
/** @import { Page } from "../shared/router.js" */
/** @import { Column } from "../shared/table.js" */
import { h } from "../shared/dom.js";
import { count } from "../shared/format.js";
import { field, input, select } from "../shared/forms.js";
import { href, navigate } from "../shared/router.js";
import { pagedTable } from "../shared/table.js";
import { badge, card, command, load, page } from "../shared/ui.js";
import { kmsctl, read, settings } from "./api.js";
import { regionNamed, regionToAsk } from "./parts/regions.js";
import { gapsNotice, reportExport } from "./parts/report-export.js";
import { completeStatus } from "./status.js";

const PAGE_ROWS = 50;

/** @type {Record<string, keyof KeyAccess>} */
const CSV_COLUMNS = {
  KEY: "KeyArn",
  PRINCIPAL: "Principal",
  TYPE: "PrincipalType",
  MAY: "Kinds",
  ACTIONS: "Actions",
  "ALLOWED BY": "AllowedBy",
  CONDITIONS: "Conditions",
  SITES: "Sites",
};

/** @param {string[]} texts */
function lines(texts) {
  return texts.map((text) => h("div", { class: "break" }, text));
}

/** @type {Column<KeyAccess>[]} */
const COLUMNS = [
  {
    label: "Principal and key",
    cell: (row) => [
      h("div", { class: "break" }, badge(row.PrincipalType, "neutral"), " ", row.Principal),
      h("div", { class: "small muted break" }, `${row.KeyArn} at ${row.Sites.join(", ")}`),
    ],
  },
  {
    label: "May",
    cell: (row) =>
      h(
        "details",
        {},
        h("summary", {}, row.Kinds.join(", ")),
        h("div", { class: "small muted" }, row.Actions.join(", ")),
      ),
  },
  { label: "Allowed by", cell: (row) => lines(row.AllowedBy) },
  { label: "Conditions", cell: (row) => (row.Conditions.length > 0 ? lines(row.Conditions) : "None") },
];

/** @type {Page} */
export async function keyAccessPage({ query }) {
  const status = await completeStatus();
  const subtitle =
    "Give a key to see who can use it, or a principal to see which keys it can use, in all sites.";
  return page(
    { title: "Key access", subtitle },
    card({}, questionForm(status, query)),
    (query.get("key") || query.get("as")) && load(() => answer(status, query)),
  );
}

/**
 * @param {Status} status
 * @param {URLSearchParams} query
 */
function questionForm(status, query) {
  /** @type {(name: string, placeholder: string) => HTMLInputElement} */
  const text = (name, placeholder) => input({ value: query.get(name) ?? "", placeholder, maxlength: 2048 });
  const key = text("key", "Key ID, ARN or alias/NAME");
  const principal = text("as", "ARN or ID");
  const action = text("action", "Decrypt");
  const sites = status.Regions.filter((region) => !region.Witness).map((region) => region.Region);
  const preferred = sites.find((name) => name === settings.PreferredContext) ?? sites[0];
  const region = select(sites, { value: query.get("region") ?? preferred });

  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const question = { key: key.value.trim(), as: principal.value.trim(), action: action.value.trim() };
    if (question.key || question.as) navigate(href(["access"], { ...question, region: region.value }));
    else key.focus();
  };
  return h(
    "form",
    { class: "criteria", role: "search", onsubmit },
    field("Key", key),
    field("Principal", principal),
    field("Action", action),
    field("Region of an alias", region),
    h("div", { class: "row" }, h("button", { class: "button primary" }, "List access")),
  );
}

/**
 * @param {Status} status
 * @param {URLSearchParams} query
 */
async function answer(status, query) {
  const [Key, Principal, action] = ["key", "as", "action"].map((name) => query.get(name) || undefined);

  // The chosen region need not respond: its context only says where an alias is looked up.
  const region = regionNamed(status, query.get("region")) ?? regionToAsk(status);
  const report = await read(region, "KeyAccess", { Key, Principal, Actions: action ? [action] : [] });

  const options = [Principal && `--as=${Principal}`, action && `--action=${action}`];
  return h(
    "div",
    { class: "stack" },
    gapsNotice("This answer is incomplete", report.Gaps),
    reportView(report),
    command(kmsctl(region, "policy", "access", Key, ...options)),
  );
}

/** @param {KeyAccessReport} report */
function reportView({ Access, Sites, Gaps }) {
  const fetchPage = async (marker = "0") => {
    const end = Number(marker) + PAGE_ROWS;
    return { rows: Access.slice(Number(marker), end), next: end < Access.length ? String(end) : undefined };
  };
  const actions = reportExport({
    member: "Access",
    noun: "row",
    columns: CSV_COLUMNS,
    readAll: async () => ({ rows: Access, gaps: Gaps }),
  });
  const description = [count(Access.length, "row"), Sites.join(", ")].filter(Boolean).join(" from ");
  return card(
    { title: "Access", description, actions, flush: true },
    pagedTable({ label: "Access", columns: COLUMNS, empty: "No call would be allowed", fetchPage }),
  );
}
