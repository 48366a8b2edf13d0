// Shows what the sites applied without a decision when a region returned.

/** @import { MergedChange, Region } from "../../../types/operator.js" */
/** @import { Column } from "../../shared/table.js" */
import { h } from "../../shared/dom.js";
import { count, duration, formatTime } from "../../shared/format.js";
import { table } from "../../shared/table.js";
import { button, notice, toast } from "../../shared/ui.js";
import { kmsctl, read } from "../api.js";
import { change } from "../change.js";

/**
 * Returns nothing if there are no such changes. Only the site that has merged one knows of it.
 * @param {Region[]} sites
 * @param {Region} region The site to which requests go. kmsctl passes them on to the managing one.
 * @param {() => Promise<void>} reload
 */
export async function mergedChangesView(sites, region, reload) {
  const lists = await Promise.all(sites.map((site) => read(site, "MergedChanges", {})));
  const rows = lists.flatMap(({ MergedChanges }) => MergedChanges);
  const total = lists.reduce((sum, { Count }) => sum + Count, 0);
  if (total === 0) return undefined;

  const enable = async (/** @type {string} */ AccessKeyId) => {
    const line = kmsctl(region, "access-keys", "enable", AccessKeyId);
    await change(region, "SetAccessKeyStatus", { AccessKeyId, Enabled: true }, line);
    toast(`${AccessKeyId} is active.`);
    await reload();
  };
  const actions = (/** @type {MergedChange} */ { InactiveAccessKeyId: id }) =>
    id
      ? button(["Enable", h("span", { class: "visually-hidden" }, ` ${id}`)], () => enable(id), {
          small: true,
        })
      : "";

  /** @type {Column<MergedChange>[]} */
  const columns = [
    { label: "Resource", cell: (row) => h("span", { class: "mono break" }, row.Arn) },
    { label: "Change", class: "wide", cell: (row) => `${row.Change} (made in ${row.ReturningRegion})` },
    { label: "Missing", cell: (row) => `${duration(row.MissingSeconds)}, from ${formatTime(row.Since)}` },
    { label: "Actions", class: "actions", cell: actions },
  ];
  const text =
    "The other sites had lacked them, so a revoked caller worked there in the meantime. The audit trail shows what it did.";
  return [
    notice("warning", `${count(total, "change")} applied automatically`, h("p", {}, text)),
    h("div", { class: "stack scrolling" }, table({ label: "Applied automatically", columns, rows })),
    total > rows.length && h("p", { class: "muted" }, `Only the first ${rows.length} are recorded.`),
  ];
}
