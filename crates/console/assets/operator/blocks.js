// The deny lists of all regions.

/** @import { Block, Region } from "../../types/operator.js" */
/** @import { Page } from "../shared/router.js" */
/** @import { Column } from "../shared/table.js" */
import { formDialog } from "../shared/dialog.js";
import { h } from "../shared/dom.js";
import { messageOf } from "../shared/errors.js";
import { checkbox, field, input } from "../shared/forms.js";
import { table } from "../shared/table.js";
import { button, card, command, empty, load, notice, page, time, toast } from "../shared/ui.js";
import { kmsctl, read } from "./api.js";
import { change, readOnlyNotice } from "./change.js";
import { servingRegions } from "./parts/regions.js";
import { isOperator } from "./role.js";
import { completeStatus } from "./status.js";

/** @typedef {Block & { region: Region }} Row */

/** @type {Page} */
export function blocksPage() {
  const list = load(() => blocksView(() => list.reload()));
  const add = async () => {
    await blockDialog("");
    await list.reload();
  };
  const subtitle =
    "A region rejects every request of an identity that it blocks, whatever its status and policies allow.";
  return page(
    {
      title: "Blocks",
      subtitle,
      actions: isOperator() && button("Block an identity", add, { kind: "primary", icon: "plus" }),
    },
    readOnlyNotice(),
    list,
  );
}

/** @param {() => Promise<void>} reload */
async function blocksView(reload) {
  const status = await completeStatus();
  const serving = servingRegions(status);
  /** @type {string[]} */
  const gaps = [];
  const lists = status.Regions.filter((region) => !region.Witness).map(async (region) => {
    try {
      if (!serving.includes(region)) throw new Error("it cannot be queried.");
      return (await read(region, "Blocks", {})).Blocks.map((block) => ({ ...block, region }));
    } catch (error) {
      gaps.push(`${region.Region}: ${messageOf(error)}`);
      return [];
    }
  });
  const rows = (await Promise.all(lists)).flat().sort((a, b) => a.Who.localeCompare(b.Who));
  const remove = async (/** @type {Row} */ { region, Who }) => {
    const others = rows.filter((row) => row.Who === Who && row.region !== region);
    for (const each of [region, ...others.map((row) => row.region)]) {
      await change(each, "Unblock", { Who }, kmsctl(each, "blocks", "remove", Who));
      toast(`${Who} is no longer blocked in ${each.Region}.`);
    }
    await reload();
  };
  const label = (/** @type {Row} */ row) => [
    "Remove",
    h("span", { class: "visually-hidden" }, ` the blocks of ${row.Who}, first in ${row.region.Region}`),
  ];
  /** @type {Column<Row>[]} */
  const columns = [
    { label: "Identity", cell: (row) => h("span", { class: "mono break" }, row.Who) },
    { label: "Region", class: "nowrap", cell: (row) => row.region.Region },
    { label: "Reason", class: "wide", cell: (row) => row.Reason },
    { label: "Operator", class: "nowrap", cell: (row) => row.Operator },
    { label: "Since", class: "nowrap", cell: (row) => time(row.Since, { relative: true }) },
  ];
  if (isOperator()) {
    columns.push({
      label: "Actions",
      class: "actions",
      cell: (row) => button(label(row), () => remove(row), { small: true }),
    });
  }
  const none = empty({
    icon: "lock",
    title: "No identity is blocked",
    text: "Block a leaked credential to stop it at once, even while its home region is down.",
  });
  const commands = status.Regions.map((region) => kmsctl(region, "blocks", "list")).join("\n");
  return [
    gaps.length > 0 &&
      notice(
        "warning",
        "The blocks of some regions are unknown",
        gaps.map((gap) => h("p", {}, gap)),
      ),
    card(
      { flush: true },
      table({ label: "Blocks", columns, rows, empty: none }),
      h("div", { class: "card-footer" }, command(commands)),
    ),
  ];
}

/**
 * Asks for an identity and a reason, and requests a block in each chosen region.
 * @param {string} identity
 */
export async function blockDialog(identity) {
  const who = input({ value: identity, required: true, pattern: "\\s*\\S+\\s*", maxlength: 640 });
  const reason = input({ required: true, maxlength: 256, placeholder: "INC-4211" });
  const regions = servingRegions(await completeStatus()).sort((a, b) => a.Region.localeCompare(b.Region));
  const boxes = regions.map((region) => ({ region, box: checkbox(region.Region, { checked: true }) }));
  const chosen = () => boxes.filter(({ box }) => box.input.checked);
  /** @type {Set<Region>} */
  const done = new Set();
  // Leaving a region out limits the block to the chosen ones. Otherwise it also reaches the partners that are down.
  const isRegional = () => boxes.some(({ region, box }) => !box.input.checked && !done.has(region));
  const line = (/** @type {Region} */ region) => {
    const options = [`--reason=${reason.value}`, ...(isRegional() ? ["--this-region"] : [])];
    return kmsctl(region, "blocks", "add", who.value.trim(), ...options);
  };
  const onSubmit = async () => {
    if (chosen().length === 0) throw new Error("Choose at least one region.");
    const Who = who.value.trim();
    for (const { region, box } of chosen()) {
      const block = { Who, Reason: reason.value, ThisRegion: isRegional() };
      const { PeersWithoutCopy } = await change(region, "Block", block, line(region));
      done.add(region);
      // If a later region fails, submitting again continues with that region.
      box.input.checked = false;
      const note =
        PeersWithoutCopy.length > 0 &&
        ` No copy for a restore is stored yet in ${PeersWithoutCopy.join(", ")}.`;
      toast([`${Who} is blocked in ${region.Region}.`, note]);
    }
  };
  await formDialog(
    { title: "Block an identity", submit: "Block", danger: true, onSubmit },
    field("Identity", who, { hint: "An account ID, an access key ID, or the ARN of a user or role." }),
    field("Reason", reason, { hint: "The audit trail records it." }),
    h(
      "fieldset",
      {},
      h("legend", {}, "Regions"),
      boxes.map(({ box }) => box),
      h(
        "p",
        { class: "hint" },
        "You confirm each region in the terminal. If you choose all, partners that are down get the block too.",
      ),
    ),
    command(() =>
      chosen()
        .slice(0, isRegional() ? undefined : 1)
        .map(({ region }) => line(region))
        .join("\n"),
    ),
  );
}
