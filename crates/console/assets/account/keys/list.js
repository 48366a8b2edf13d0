// The lists of customer managed keys and service managed keys.
//
// ListKeys returns only ids, and every call is audited. A page of the list therefore makes a bounded number
// of calls: ListKeys, ListAliases, and for each row DescribeKey and at most one more ListAliases.

/** @import { AliasListEntry, KeyMetadata } from "../../../types/kms.js" */
/** @import { Child } from "../../shared/dom.js" */
/** @import { Page } from "../../shared/router.js" */
/** @import { Column } from "../../shared/table.js" */
/** @import { Outcome } from "./calls.js" */
import { fill, h } from "../../shared/dom.js";
import { input } from "../../shared/forms.js";
import { href, replaceAddress } from "../../shared/router.js";
import { pagedTable } from "../../shared/table.js";
import { button, card, command, empty, errorView, linkButton, notice, page, time } from "../../shared/ui.js";
import { awsCommand, kms, session } from "../api.js";
import {
  aliasesOf,
  describeKey,
  hasCode,
  LIST_ENTRIES_MAX,
  listAliases,
  PAGE_ROWS,
  settle,
} from "./calls.js";
import {
  aliasTitle,
  fullAlias,
  isKeyId,
  labelOf,
  parseArn,
  regionsOf,
  SERVICE_ALIAS_PREFIX,
  shortAlias,
} from "./model.js";
import { none, regionLink, stateBadge } from "./parts.js";

/** The most calls of one list operation for one search. */
const SEARCH_CALLS_MAX = 10;

/** @typedef {{ id: string, aliases: Outcome<string[]>, metadata: Outcome<KeyMetadata> }} Row */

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
  const [first, ...others] = aliases.value ?? [];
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
  if (!copies) return none("Single-Region");
  const others = regionsOf(metadata).filter((region) => region !== session().region);
  return [
    labelOf(copies.MultiRegionKeyType),
    h(
      "div",
      { class: "muted small", title: others.join(", ") },
      others.length > 1
        ? `${others.length} other regions`
        : others.length > 0
          ? `Also in ${others[0]}`
          : "No replicas",
    ),
  ];
}

/** @type {Column<Row>[]} */
const COLUMNS = [
  { label: "Alias and key ID", cell: keyCell, class: "wide" },
  {
    label: "State",
    cell: ({ metadata }) =>
      metadata.error ? errorView(metadata.error, { compact: true }) : stateBadge(metadata.value.KeyState),
  },
  {
    label: "Key spec",
    cell: described((key) => [key.KeySpec, h("div", { class: "muted small" }, labelOf(key.KeyUsage))]),
    class: "nowrap",
  },
  { label: "Origin", cell: described((key) => labelOf(key.Origin)), class: "nowrap" },
  { label: "Regions", cell: described(regionsCell), class: "nowrap" },
  { label: "Created", cell: described((key) => time(key.CreationDate, { relative: true })), class: "nowrap" },
];

/** @typedef {Outcome<{ aliases: AliasListEntry[], complete: boolean }>} AliasIndex */

/**
 * Describes the keys of one page. Their aliases come from `index`, unless that lacks some of the account's.
 * @param {string[]} ids
 * @param {AliasIndex} index
 * @param {AbortSignal} signal
 * @returns {Promise<Row[]>}
 */
function rowsOf(ids, index, signal) {
  /** @param {string} id */
  const aliasesFor = (id) => {
    if (index.error) return index;
    if (!index.value.complete) return settle(aliasesOf(id, { signal }));
    const own = index.value.aliases.filter((alias) => alias.TargetKeyId === id);
    return { value: own.map((alias) => alias.AliasName) };
  };
  return Promise.all(
    ids.map(async (id) => {
      const [aliases, metadata] = await Promise.all([aliasesFor(id), settle(describeKey(id, { signal }))]);
      return { id, aliases, metadata };
    }),
  );
}

/** @param {Row} row */
function isCustomerManaged({ aliases, metadata }) {
  return metadata.value?.KeyManager !== "AWS" && !aliases.value?.[0]?.startsWith(SERVICE_ALIAS_PREFIX);
}

/**
 * Returns one page of ids that are already known.
 * @param {string[]} ids
 * @param {string | undefined} marker
 */
function slice(ids, marker) {
  const start = Number(marker ?? 0);
  const end = start + PAGE_ROWS;
  return { ids: ids.slice(start, end), next: end < ids.length ? String(end) : undefined };
}

/**
 * Lists the account's key ids for a search.
 * @param {AbortSignal} signal
 */
async function listIds(signal) {
  /** @type {string[]} */
  const ids = [];
  /** @type {string | undefined} */
  let Marker;
  for (let calls = 0; calls < SEARCH_CALLS_MAX && (calls === 0 || Marker); calls++) {
    const listed = await kms("ListKeys", { Limit: LIST_ENTRIES_MAX, Marker }, { signal });
    ids.push(...listed.Keys.map((key) => key.KeyId));
    Marker = listed.NextMarker;
  }
  return { ids, complete: !Marker };
}

/**
 * Finds the keys whose alias or id contains `text`. A whole id, ARN or alias is found even if the caller may
 * not list keys, or the account has more than a search reads.
 * @param {string} text
 * @param {AbortSignal} signal
 * @returns {Promise<{ ids: string[], index: AliasIndex, complete: boolean }>}
 */
async function search(text, signal) {
  const name = parseArn(text)?.name ?? text;
  const wanted = name.toLowerCase();
  if (isKeyId(wanted)) {
    return { ids: [wanted], index: await settle(listAliases(1, signal)), complete: true };
  }
  const [index, keys] = await Promise.all([
    settle(listAliases(SEARCH_CALLS_MAX, signal)),
    /^(mrk-)?[0-9a-f-]{4,}$/.test(wanted) ? settle(listIds(signal)) : { value: { ids: [], complete: true } },
  ]);
  /** @param {string} alias */
  const matches = (alias) => (wanted.startsWith("alias/") ? alias : shortAlias(alias)).includes(wanted);
  const ids = [
    ...(index.value?.aliases ?? []).flatMap((alias) =>
      matches(alias.AliasName.toLowerCase()) ? (alias.TargetKeyId ?? []) : [],
    ),
    ...(keys.value?.ids ?? []).filter((id) => id.includes(wanted)),
  ];
  const alias = fullAlias(name);
  // Describing a service's alias would create its key.
  if (!index.value?.complete && !alias.startsWith(SERVICE_ALIAS_PREFIX)) {
    const exact = await settle(describeKey(alias, { signal }));
    if (exact.value) ids.unshift(exact.value.KeyId);
  }
  return { ids: [...new Set(ids)], index, complete: Boolean(index.value?.complete && keys.value?.complete) };
}

/**
 * Returns the table of customer managed keys.
 * @param {string} text The search text, or an empty string for all keys.
 * @param {AbortSignal} signal
 * @returns {Child}
 */
function keysTable(text, signal) {
  const arn = parseArn(text);
  if (arn && (arn.region !== session().region || arn.account !== session().account)) {
    return empty({
      icon: "globe",
      title:
        arn.region === session().region ? "This key is in another account" : `This key is in ${arn.region}`,
      action: regionLink(arn.region, href(["keys", text]), `Open the key in ${arn.region}`),
    });
  }
  const notes = h("div", { class: "list-notes" });
  /** @type {Awaited<ReturnType<typeof search>> | undefined} */
  let found;
  /** @type {AliasIndex | undefined} */
  let index;

  /** @param {string | undefined} Marker */
  async function pageOfIds(Marker) {
    if (text) {
      found ??= await search(text, signal);
      return { ...slice(found.ids, Marker), aliases: found.index };
    }
    const listed = await kms("ListKeys", { Limit: PAGE_ROWS, Marker }, { signal });
    index ??= await settle(listAliases(1, signal));
    return { ids: listed.Keys.map((key) => key.KeyId), next: listed.NextMarker, aliases: index };
  }

  /** @param {string | undefined} marker */
  async function fetchPage(marker) {
    const { ids, next, aliases } = await pageOfIds(marker);
    const rows = await rowsOf(ids, aliases, signal);
    fill(
      notes,
      aliases.error &&
        h("div", { class: "row" }, "Aliases are not shown.", errorView(aliases.error, { compact: true })),
      found?.complete === false &&
        notice("info", "The search was incomplete", "Enter a whole alias, key ID or ARN to find any key."),
    );
    const exists = (/** @type {Row} */ row) => !hasCode(row.metadata.error, "NotFoundException");
    return { rows: rows.filter(exists).filter(isCustomerManaged), next };
  }

  const nothing = text
    ? empty({ icon: "search", title: "No matching keys", text: `No alias or key ID contains “${text}”.` })
    : empty({
        icon: "key",
        title: "No keys yet",
        text: "Create a key to encrypt data, sign messages or generate data keys.",
        action: linkButton("Create your first key", href(["keys", "create"]), { icon: "plus" }),
      });
  return [notes, pagedTable({ label: "Customer managed keys", columns: COLUMNS, empty: nothing, fetchPage })];
}

/** @type {Page} */
export function customerKeysPage({ query, signal }) {
  const text = input({
    type: "search",
    value: query.get("search") ?? "",
    placeholder: "Search by alias, key ID or ARN",
    "aria-label": "Search by alias, key ID or ARN",
  });
  const results = h("div", {});
  let shown = text.value.trim();
  const show = () => {
    shown = text.value.trim();
    replaceAddress(href(["keys"], shown ? { search: shown } : undefined));
    fill(results, keysTable(shown, signal));
  };
  // Each search is several audited calls, so only clearing the text searches without Enter.
  text.addEventListener("input", () => shown && !text.value && show());
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    show();
  };
  fill(results, keysTable(shown, signal));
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
        { class: "toolbar key-search", role: "search", onsubmit },
        text,
        button("Search", show, { icon: "search" }),
      ),
      results,
    ),
    command(awsCommand("ListKeys", {})),
  );
}

/** @type {Page} */
export function serviceKeysPage({ signal }) {
  /** @param {string | undefined} marker */
  async function fetchPage(marker) {
    // "alias/aws0" is the first name after those with the services' prefix.
    const listed = await listAliases(SEARCH_CALLS_MAX, signal, "alias/aws0");
    const aliases = listed.aliases.filter((alias) => alias.AliasName.startsWith(SERVICE_ALIAS_PREFIX));
    const { ids, next } = slice(
      aliases.flatMap((alias) => alias.TargetKeyId ?? []),
      marker,
    );
    return { rows: await rowsOf(ids, { value: { aliases, complete: true } }, signal), next };
  }
  const nothing = empty({
    icon: "shield",
    title: "No service managed keys",
    text: "A service, such as an object store, creates its key when it first encrypts for this account.",
  });
  return page(
    {
      title: "Service managed keys",
      subtitle: "Keys that services create and use for this account. You can view them, but not change them.",
    },
    card(
      { flush: true },
      pagedTable({ label: "Service managed keys", columns: COLUMNS, empty: nothing, fetchPage }),
    ),
    command(awsCommand("ListAliases", {})),
  );
}
