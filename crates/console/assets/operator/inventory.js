// The keys of all accounts, with their protection and their last use at any site.

/** @import { InventoryKey, Status } from "../../types/operator.js" */
/** @import { Page } from "../shared/router.js" */
/** @import { Column } from "../shared/table.js" */
import { fill, h } from "../shared/dom.js";
import { messageOf } from "../shared/errors.js";
import { field, input, select } from "../shared/forms.js";
import { href, navigate } from "../shared/router.js";
import { pagedTable } from "../shared/table.js";
import { badge, card, command, dash, page, time } from "../shared/ui.js";
import { kmsctl, read } from "./api.js";
import { regionToAsk, servingRegions } from "./parts/regions.js";
import { gapsNotice, reportExport } from "./parts/report-export.js";
import { completeStatus } from "./status.js";

const PAGE_ROWS = 50;
const EXPORT_PAGE_ROWS = 1000;

/** @type {Record<string, keyof InventoryKey>} */
const CSV_COLUMNS = {
  Region: "Region",
  Account: "AccountId",
  "Key ARN": "KeyArn",
  Aliases: "Aliases",
  Tags: "Tags",
  Description: "Description",
  State: "KeyState",
  Spec: "KeySpec",
  Usage: "KeyUsage",
  Origin: "Origin",
  "In an outage": "OutageProtection",
  Created: "CreationDate",
  "Last use": "LastUse",
  "Last operation": "LastOperation",
  "Last use is complete": "LastUseComplete",
  Expires: "ValidTo",
  Deletion: "DeletionDate",
};

/** @param {InventoryKey} key */
function lastUseCell({ LastUsedAt, LastOperation, LastUseComplete }) {
  if (!LastUsedAt) return LastUseComplete ? "Never" : badge("Unknown", "warning");
  return [
    time(LastUsedAt, { relative: true }),
    h("div", { class: "small muted" }, LastOperation, !LastUseComplete && ", or later"),
  ];
}

/** @param {InventoryKey} key */
function datesCell({ ValidTo, DeletionDate }) {
  if (!ValidTo && !DeletionDate) return dash();
  return [
    ValidTo && h("div", {}, "Expires ", time(ValidTo)),
    DeletionDate && h("div", {}, "Deleted ", time(DeletionDate)),
  ];
}

/** @type {Column<InventoryKey>[]} */
const COLUMNS = [
  {
    label: "Key",
    class: "wide",
    cell: ({ Aliases, KeyId, Tags }) => [
      Aliases.map((alias) => h("div", { class: "break" }, alias)),
      h("div", { class: "mono small muted break" }, KeyId),
      Object.entries(Tags).map(([name, value]) => h("div", { class: "small break" }, `${name} = ${value}`)),
    ],
  },
  {
    label: "Account",
    class: "nowrap",
    cell: ({ AccountId, Region }) => [AccountId, h("div", { class: "small muted" }, Region)],
  },
  { label: "State", cell: ({ KeyState }) => badge(KeyState, KeyState === "Enabled" ? "ok" : "neutral") },
  { label: "In an outage", cell: ({ OutageProtection }) => OutageProtection ?? dash() },
  { label: "Last use", class: "nowrap", cell: lastUseCell },
  { label: "Expiry and deletion", cell: datesCell },
];

/** @typedef {{ region: string, marker?: string }} Position */

/** Reads the keys of several regions as one list. */
class Inventory {
  #status;
  #account;
  #chosen;

  /**
   * @param {Status} status
   * @param {string | undefined} region The only region to list.
   * @param {string | undefined} account
   */
  constructor(status, region, account) {
    this.#status = status;
    this.#account = account;
    this.#chosen = region;
    const sites = status.Regions.filter((each) => !each.Witness).map((each) => each.Region);
    /** The pages add the retired regions, which the status does not list. */
    this.regions = new Set(region ? [region] : sites);
  }

  /**
   * Reads on until it has `wanted` keys, or to the end.
   * @param {Position | undefined} start
   * @param {number} wanted
   */
  async read(start, wanted) {
    /** @type {InventoryKey[]} */
    const rows = [];
    /** @type {Set<string>} */
    const gaps = new Set();

    let next = start ?? this.#positionAfter(undefined);
    while (next && rows.length < wanted) {
      const { region } = next;
      const found = await this.#fetch(next, Math.min(wanted - rows.length, EXPORT_PAGE_ROWS));
      rows.push(...found.Keys);
      for (const gap of found.Gaps) gaps.add(gap);
      if (!this.#chosen) for (const name of found.Regions) this.regions.add(name);
      next = found.NextMarker ? { region, marker: found.NextMarker } : this.#positionAfter(region);
    }
    return { rows, gaps: [...gaps], next };
  }

  /**
   * @param {string | undefined} previous
   * @returns {Position | undefined}
   */
  #positionAfter(previous) {
    const names = [...this.regions];
    const region = names[previous ? names.indexOf(previous) + 1 : 0];
    return region ? { region } : undefined;
  }

  /**
   * Asks the region's own site, and then the others, of which its partners answer.
   * @param {Position} position
   * @param {number} Limit
   */
  async #fetch({ region, marker }, Limit) {
    const isOther = (/** @type {{ Region: string }} */ site) => Number(site.Region !== region);
    const sites = servingRegions(this.#status).sort((one, other) => isOther(one) - isOther(other));

    let reason;
    for (const site of sites) {
      try {
        return await read(site, "Inventory", {
          Region: region,
          AccountId: this.#account,
          Limit,
          Marker: marker,
        });
      } catch (error) {
        if (site.Region === region) reason = messageOf(error).replace(/\.$/, "");
      }
    }
    const gap = `keys of ${region} are missing: ${reason ?? "neither its site nor a stand-in responds"}`;
    return { Keys: [], Gaps: [gap], Regions: [], NextMarker: undefined };
  }
}

/** @type {Page} */
export async function inventoryPage({ query }) {
  const status = await completeStatus();
  const region = query.get("region") || undefined;
  const account = query.get("account") || undefined;
  const inventory = new Inventory(status, region, account);

  const names = status.Regions.filter((each) => !each.Witness).map((each) => each.Region);
  const regionChoice = select([["", "All regions"], ...names], { value: region ?? "" });
  const accountChoice = input({ value: account ?? "", pattern: "[0-9]{12}", title: "12 digits" });
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    navigate(href(["inventory"], { region: regionChoice.value, account: accountChoice.value }));
  };

  const notes = h("div", { class: "contents" });
  const list = pagedTable({
    label: "Keys",
    columns: COLUMNS,
    empty: "No keys were found",
    fetchPage: async (marker) => {
      const { rows, gaps, next } = await inventory.read(marker ? JSON.parse(marker) : undefined, PAGE_ROWS);
      fill(notes, gapsNotice("This inventory is incomplete", gaps));
      return { rows, next: next && JSON.stringify(next) };
    },
  });
  const readAll = () => inventory.read(undefined, Number.POSITIVE_INFINITY);

  const context = region ? regionToAsk(status, region, status.Regions) : undefined;
  return page(
    {
      title: "Key inventory",
      subtitle: "The keys of all accounts, with their last use at any site.",
      actions: reportExport({ member: "Keys", noun: "key", columns: CSV_COLUMNS, readAll }),
    },
    notes,
    card(
      { flush: true },
      h(
        "form",
        { class: "toolbar", role: "search", onsubmit },
        field("Region", regionChoice),
        field("Account ID", accountChoice),
        h("button", { class: "button" }, "Show"),
      ),
      list,
      h(
        "div",
        { class: "card-footer" },
        command(kmsctl(context, "keys", "inventory", account && `--account=${account}`)),
      ),
    ),
  );
}
