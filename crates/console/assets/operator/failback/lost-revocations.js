// Shows the revocations that a restore has undone, and applies or discards each.

/** @import { LostRevocation, Region } from "../../../types/operator.js" */
/** @import { Column } from "../../shared/table.js" */
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { table } from "../../shared/table.js";
import { button, notice, toast } from "../../shared/ui.js";
import { kmsctl, read } from "../api.js";
import { change } from "../change.js";
import { bestNode } from "../parts/regions.js";

/**
 * Returns nothing if the region has none.
 * @param {Region} region
 * @param {() => Promise<void>} reload
 */
export async function lostRevocationsView(region, reload) {
  const known = bestNode(region)?.Health?.LostRevocations;
  if (!known) return undefined;

  // A viewer may not list them, and must still see the rest of the page.
  const listed = await read(region, "LostRevocations", {}).catch((error) => String(error));
  if (typeof listed === "string")
    return notice("danger", count(known, "lost revocation"), h("p", {}, listed));
  const { Revocations, Count } = listed;
  if (Count === 0) return undefined;

  /**
   * @param {number} Id
   * @param {boolean} Apply
   */
  const settle = async (Id, Apply) => {
    const line = kmsctl(region, "disaster", "revocations", Apply ? "apply" : "discard", String(Id));
    const { Left } = await change(region, "SettleLostRevocation", { Id, Apply }, line);
    if (Left.length > 0) toast(`Revocation ${Id} could not be applied.`, "warning");
    else toast(`Revocation ${Id} is ${Apply ? "accepted" : "discarded"}.`);
    await reload();
  };
  const actions = (/** @type {LostRevocation} */ { Id, Obstacle, Accepted }) => {
    const target = () => h("span", { class: "visually-hidden" }, ` revocation ${Id}`);
    return h(
      "div",
      { class: "row end buttons" },
      !Obstacle && !Accepted && button(["Apply", target()], () => settle(Id, true), { small: true }),
      button(["Discard", target()], () => settle(Id, false), { small: true }),
    );
  };
  const note = (/** @type {LostRevocation} */ { Obstacle, Accepted, CanGrant }) =>
    Obstacle ?? (Accepted ? "Accepted" : CanGrant ? "Applying it can also grant access" : "");

  /** @type {Column<LostRevocation>[]} */
  const columns = [
    { label: "Number", cell: (row) => String(row.Id) },
    { label: "Revocation", class: "wide", cell: (row) => h("span", { class: "break" }, row.Action) },
    { label: "Note", cell: note },
    { label: "Actions", class: "actions", cell: actions },
  ];
  const text = "The restore has undone them. Callers keep that access until you apply them.";
  return [
    notice("danger", count(Count, "lost revocation"), h("p", {}, text)),
    h(
      "div",
      { class: "stack scrolling" },
      table({ label: "Revocations to decide", columns, rows: Revocations }),
    ),
    Count > Revocations.length && h("p", { class: "muted" }, "Settle these to see the others."),
  ];
}
