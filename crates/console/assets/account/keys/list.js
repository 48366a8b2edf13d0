// The lists of customer managed keys and service managed keys.
//
// A page is one ListKeys call with a search. A key that the caller may not describe costs a DescribeKey too,
// whose audit record explains the denial.

/** @import { KeyListEntry, KeyMetadata, KeySearch } from "../../../types/kms.js" */
/** @import { Child } from "../../shared/dom.js" */
/** @import { Page } from "../../shared/router.js" */
/** @import { Column, Order } from "../../shared/table.js" */
/** @import { Outcome } from "./calls.js" */
import { fill, h } from "../../shared/dom.js";
import { ApiError } from "../../shared/errors.js";
import { count } from "../../shared/format.js";
import { field, input, select } from "../../shared/forms.js";
import { href, replaceAddress } from "../../shared/router.js";
import { pagedTable } from "../../shared/table.js";
import { button, card, command, empty, errorView, linkButton, page, time } from "../../shared/ui.js";
import { awsCommand, kms, session } from "../api.js";
import { config } from "../config.js";
import { describeKey, isUnserved, PAGE_ROWS, settle } from "./calls.js";
import {
  aliasTitle,
  fullAlias,
  isKeyId,
  labelOf,
  PURPOSES,
  parseArn,
  partnersOf,
  regionsOf,
  SERVICE_ALIAS_PREFIX,
  STATES,
} from "./model.js";
import { none, regionLink, stateBadge } from "./parts.js";
import { expiryBadge } from "./warnings.js";

const KEY_STATES = [
  "Enabled",
  "Disabled",
  "PendingDeletion",
  "PendingReplicaDeletion",
  "PendingImport",
  "Unavailable",
  "Creating",
  "Updating",
];

/** @typedef {{ id: string, aliases: string[], metadata: Outcome<KeyMetadata> }} Row */

/**
 * Returns a cell that is empty if the key could not be described.
 * @param {(metadata: KeyMetadata) => Child} render
 * @returns {(row: Row) => Child}
 */
function described(render) {
  return ({ metadata }) => (metadata.value ? render(metadata.value) : none());
}

/** @param {Row} row */
function keyCell({ id, aliases, metadata }) {
  const [first, ...others] = aliases;
  const address = href(["keys", id]);
  return h(
    "div",
    { class: "key-name" },
    first
      ? [
          h(
            "div",
            {},
            h("a", { href: address, class: "strong", title: first }, aliasTitle(first)),
            others.length > 0 && none(` and ${others.length} more`),
          ),
          h("div", { class: "mono muted small" }, id),
        ]
      : h("a", { href: address, class: "mono" }, id),
    metadata.value?.Description && h("div", { class: "muted small one-line" }, metadata.value.Description),
  );
}

/** @param {KeyMetadata} metadata */
function regionsCell(metadata) {
  const copies = metadata.MultiRegionConfiguration;
  const others = [...regionsOf(metadata), ...partnersOf(metadata)].filter(
    (region) => region !== session().region,
  );
  if (!copies && others.length === 0) return none("Single-Region");
  return [
    copies ? labelOf(copies.MultiRegionKeyType) : "Ordinary",
    h(
      "div",
      { class: "muted small", title: others.join(", ") },
      others.length > 1
        ? `${others.length} other regions`
        : others.length > 0
          ? `${config.standIn && !copies ? "Stored" : "Also"} in ${others[0]}`
          : "No replicas",
    ),
  ];
}

/** @type {Column<Row>[]} */
const COLUMNS = [
  { label: "Alias and key ID", cell: keyCell, class: "wide", sort: "Alias" },
  {
    label: "State",
    sort: "KeyState",
    cell: ({ metadata }) =>
      metadata.error
        ? errorView(metadata.error, { compact: true })
        : [stateBadge(metadata.value.KeyState), expiryBadge(metadata.value)],
  },
  {
    label: "Key spec",
    sort: "KeySpec",
    cell: described((key) => [key.KeySpec, h("div", { class: "muted small" }, labelOf(key.KeyUsage))]),
    class: "nowrap",
  },
  { label: "Origin", cell: described((key) => labelOf(key.Origin)), class: "nowrap" },
  { label: "Regions", cell: described(regionsCell), class: "nowrap" },
  {
    label: "Created",
    sort: "CreationDate",
    cell: described((key) => time(key.CreationDate, { relative: true })),
    class: "nowrap",
  },
];

/**
 * @param {KeyListEntry} entry
 * @param {AbortSignal} signal
 * @returns {Promise<Row>}
 */
async function rowOf({ KeyId, Details }, signal) {
  const value = Details?.KeyMetadata;
  const metadata = value ? { value } : await settle(describeKey(KeyId, { signal }));
  return { id: KeyId, aliases: Details?.Aliases ?? [], metadata };
}

/**
 * Finds the key with a whole id or alias, which needs no permission to list, unless other filters apply.
 * @param {KeySearch} search
 * @param {AbortSignal} signal
 * @returns {Promise<Row | undefined>}
 */
async function exactMatch({ Text, KeyManager, ...filters }, signal) {
  if (!Text || Object.values(filters).some(Boolean)) return undefined;
  const aliases = isKeyId(Text) ? [] : [fullAlias(Text)];
  // Describing a service's alias would create its key.
  if (aliases[0]?.startsWith(SERVICE_ALIAS_PREFIX)) return undefined;
  const { value, error } = await settle(describeKey(aliases[0] ?? Text, { signal }));
  // The key's page still offers what a stand-in can do without describing the key.
  if (error && isUnserved(error) && isKeyId(Text)) return { id: Text, aliases, metadata: { error } };
  return value && value.KeyManager === KeyManager
    ? { id: value.KeyId, aliases, metadata: { value } }
    : undefined;
}

/**
 * @param {{ label: string, search: KeySearch, order: Order, nothing: Child, signal: AbortSignal,
 *   onFetch?: () => void }} options
 */
function keysTable({ label, search, order, nothing, signal, onFetch }) {
  const notes = h("div", { class: "list-notes" });
  /** @param {string | undefined} Marker */
  async function fetchPage(Marker) {
    onFetch?.();
    const Search = { ...search, SortBy: order.by, Descending: order.descending };
    const { value: listed, error } = await settle(
      kms("ListKeys", { Limit: PAGE_ROWS, Marker, Search }, { signal }),
    );
    const isLimited = !listed || listed.AliasesHidden;
    const exact = isLimited && !Marker && (await exactMatch(search, signal));
    if (exact) {
      fill(notes, "Only the key with exactly this alias or ID is shown.");
      return { rows: [exact] };
    }
    if (isUnserved(error)) {
      const advice = search.Text
        ? `${config.standIn} found no key that it can serve to you under exactly this alias. If the key has imported material, search for its key ID or ARN.`
        : "To open a customer managed key, search for its whole alias, key ID or ARN.";
      throw new ApiError(
        "KeyListUnavailable",
        `Only ${config.region} can list its keys before a failover. ${advice}`,
      );
    }
    if (!listed) throw error;
    // A node that ignores the search would list the wrong keys.
    if (listed.Total === undefined) {
      throw new Error("This region is too old for this console. Ask an operator to upgrade it.");
    }
    fill(
      notes,
      listed.Gaps?.map((gap) => h("p", {}, `This list is incomplete: ${gap}.`)),
      listed.AliasesHidden && "Aliases are not shown, because you do not have kms:ListAliases.",
    );
    const rows = await Promise.all(listed.Keys.map((entry) => rowOf(entry, signal)));
    return { rows, next: listed.NextMarker, total: count(listed.Total, "key") };
  }
  return h(
    "div",
    { class: "key-list" },
    notes,
    pagedTable({ label, columns: COLUMNS, empty: nothing, order, fetchPage }),
  );
}

/**
 * Returns the controls of a search, by their names in the address.
 * @param {URLSearchParams} query
 */
function searchControls(query) {
  /** @type {(name: string, values: string[], label?: (value: string) => string) => HTMLSelectElement} */
  const filter = (name, values, label = labelOf) =>
    select([["", "Any"], ...[...new Set(values)].map((value) => [value, label(value)])], {
      value: values.find((value) => value === query.get(name)),
    });
  const label = "Search by alias, description, key ID or ARN";
  return {
    search: input({ type: "search", value: query.get("search"), placeholder: label, "aria-label": label }),
    state: filter("state", KEY_STATES, (state) => STATES[state]?.[0] ?? state),
    spec: filter("spec", PURPOSES.flatMap((purpose) => purpose.specs).sort()),
    usage: filter(
      "usage",
      PURPOSES.map((purpose) => purpose.usage),
    ),
    tag: input({ value: query.get("tag"), maxlength: 128 }),
    value: input({ value: query.get("value"), maxlength: 256 }),
  };
}

/**
 * @param {Record<string, string>} chosen The values of the search controls that have one.
 * @param {Order} order
 * @param {AbortSignal} signal
 */
function customerKeys(chosen, order, signal) {
  const text = chosen.search ?? "";
  const arn = parseArn(text);
  if (arn && (arn.region !== session().region || arn.account !== session().account)) {
    return empty({
      icon: "globe",
      title:
        arn.region === session().region ? "This key is in another account" : `This key is in ${arn.region}`,
      action: regionLink(arn.region, href(["keys", text]), `Open the key in ${arn.region}`),
    });
  }
  if (chosen.value && !chosen.tag) return empty({ title: "Enter the tag key that has this value" });
  const nothing =
    Object.keys(chosen).length > 0
      ? empty({
          title: "No matching keys",
          text: `Nothing that you may read matches “${Object.values(chosen).join("” and “")}”.`,
        })
      : empty({
          icon: "key",
          title: "No keys yet",
          text: "Create a key to encrypt data, sign messages or generate data keys.",
          action: linkButton("Create your first key", href(["keys", "create"]), { icon: "plus" }),
        });
  const search = {
    KeyManager: "CUSTOMER",
    Text: arn?.name ?? chosen.search,
    KeyState: chosen.state,
    KeySpec: chosen.spec,
    KeyUsage: chosen.usage,
    TagKey: chosen.tag,
    TagValue: chosen.value,
  };
  const onFetch = () => {
    const sort = order.by === "Alias" ? "" : order.by;
    if (!signal.aborted)
      replaceAddress(href(["keys"], { ...chosen, sort, descending: order.descending ? "yes" : "" }));
  };
  return keysTable({ label: "Customer managed keys", search, order, nothing, signal, onFetch });
}

/** @type {Page} */
export function customerKeysPage({ query, signal }) {
  const controls = searchControls(query);
  const order = {
    by: COLUMNS.find(({ sort }) => sort === query.get("sort"))?.sort ?? "Alias",
    descending: query.has("descending"),
  };
  const results = h("div", {});
  const show = () => {
    const values = Object.entries(controls).map(([name, control]) => [name, control.value.trim()]);
    fill(results, customerKeys(Object.fromEntries(values.filter(([, value]) => value)), order, signal));
  };
  // Each search is an audited call, so typing does not start one.
  const oninput = (/** @type {{ target: HTMLInputElement | HTMLSelectElement }} */ { target }) => {
    if (target instanceof HTMLSelectElement || !target.value) show();
  };
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    show();
  };
  show();
  return page(
    {
      title: "Customer managed keys",
      subtitle: `Keys that this account creates and controls in ${session().region}.`,
      actions: [
        button("Refresh", show, { icon: "refresh" }),
        linkButton("Create key", href(["keys", "create"]), { kind: "primary", icon: "plus" }),
      ],
    },
    card(
      { flush: true },
      h(
        "form",
        { class: "toolbar", role: "search", onsubmit, oninput },
        controls.search,
        h("button", { type: "submit", class: "button" }, "Search"),
        h(
          "div",
          { class: "key-filters" },
          field("State", controls.state),
          field("Key spec", controls.spec),
          field("Key usage", controls.usage),
          field("Tag key", controls.tag),
          field("Tag value", controls.value),
        ),
      ),
      results,
    ),
    command(awsCommand("ListKeys", {})),
  );
}

/** @type {Page} */
export function serviceKeysPage({ signal }) {
  const label = "Service managed keys";
  const nothing = empty({
    icon: "shield",
    title: "No service managed keys",
    text: "A service, such as an object store, creates its key when it first encrypts for this account.",
  });
  const order = { by: "Alias", descending: false };
  return page(
    {
      title: label,
      subtitle: "Keys that services create and use for this account. You can view them, but not change them.",
    },
    card({ flush: true }, keysTable({ label, search: { KeyManager: "AWS" }, order, nothing, signal })),
    command(awsCommand("ListAliases", {})),
  );
}
