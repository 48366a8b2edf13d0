// Verifies a region's audit trails. `kmsctl` reads every record, and checks the hash chains and signatures
// itself.

/** @import { Region, Verification } from "../../types/operator.js" */
/** @import { Page } from "../shared/router.js" */
/** @import { Column } from "../shared/table.js" */
import { fill, h } from "../shared/dom.js";
import { count } from "../shared/format.js";
import { checkbox, field, form, select } from "../shared/forms.js";
import { table } from "../shared/table.js";
import { card, command, loading, notice, page, time } from "../shared/ui.js";
import { contextOf, kmsctl, read } from "./api.js";
import { runbook, withCode } from "./parts/problems.js";
import { nodesOf, regionNamed, regionToAsk, respondingRegions } from "./parts/regions.js";
import { completeStatus } from "./status.js";

/** @type {Column<Verification["Trails"][number]>[]} */
const COLUMNS = [
  { label: "Trail", cell: (trail) => h("span", { class: "strong nowrap" }, trail.Trail) },
  { label: "Lines", class: "nowrap", cell: (trail) => trail.Lines },
  { label: "From", class: "nowrap", cell: (trail) => time(trail.From) },
  { label: "To", class: "nowrap", cell: (trail) => time(trail.To) },
  { label: "Signed up to line", class: "number", cell: (trail) => trail.SignedUpTo.toLocaleString("en-US") },
  { label: "Unsigned calls", class: "number", cell: (trail) => trail.UnsignedCalls.toLocaleString("en-US") },
];

/** @type {Page} */
export async function verificationPage() {
  const status = await completeStatus();
  const names = respondingRegions(status)
    .map((region) => region.Region)
    .sort();
  const regionChoice = select(names, { value: regionToAsk(status, null, respondingRegions(status)).Region });
  const witnessChoice = select([["", "None"], ...names]);
  const downNodes = status.Regions.flatMap((region) =>
    nodesOf(region).flatMap(({ id, status: reported }) =>
      id === undefined || reported
        ? []
        : {
            region: region.Region,
            id,
            box: checkbox(`Skip ${region.Region}/${id}`, {}, "This node does not respond."),
          },
    ),
  );
  const chosen = () => {
    const region = regionToAsk(status, regionChoice.value, respondingRegions(status));
    const witness = regionNamed(status, witnessChoice.value);
    /** @type {[string, number][]} */
    const without = downNodes.filter(({ box }) => box.input.checked).map((node) => [node.region, node.id]);
    return { region, witness, without };
  };
  const line = () => {
    const { region, witness, without } = chosen();
    const skipped = without.map((node) => `--without=${node.join("/")}`);
    return kmsctl(region, "audit", "verify", witness && `--witness=${contextOf(witness)}`, ...skipped);
  };
  const result = h("div", { class: "stack", "aria-live": "polite" });
  const onSubmit = async () => {
    const { region, witness, without } = chosen();
    if (witness === region)
      throw new Error("A region cannot be its own witness. Choose another region, or none.");
    fill(result, loading(`Reading every record of ${region.Region}`));
    try {
      const report = await read(region, "VerifyAudit", {
        Witness: witness && contextOf(witness),
        Without: without,
      });
      fill(result, reportView(report, region, witness, without));
    } catch (error) {
      fill(result);
      throw error;
    }
  };
  const subtitle =
    "Proves that no audit record was changed, removed or cut off. kmsctl checks the hash chains and signatures on this machine.";
  return page(
    { title: "Audit verification", subtitle },
    card(
      {},
      form(
        { submit: "Verify", onSubmit },
        h(
          "div",
          { class: "grid" },
          field("Region", regionChoice, { hint: "The trails of all its nodes are read." }),
          field("Witness", witnessChoice, {
            hint: "A peer's records reveal a rollback of all the region's disks.",
          }),
        ),
        downNodes.map(({ box }) => box),
        command(line),
      ),
    ),
    result,
  );
}

/**
 * @param {Verification} report
 * @param {Region} region
 * @param {Region | undefined} witness
 * @param {[string, number][]} without
 */
function reportView({ Trails, Findings, Losses, AcknowledgedLosses }, region, witness, without) {
  const list = (/** @type {string[]} */ texts) =>
    h(
      "ul",
      {},
      texts.map((text) => h("li", {}, text)),
    );
  const compared = witness
    ? `They agree with what ${witness.Region} has witnessed.`
    : "No witness was compared.";
  const acknowledge = withCode("Record the loss with `kmsctl audit acknowledge-loss NODE --reason TEXT`.");
  return [
    Findings.length > 0 &&
      notice(
        "danger",
        "The audit trail was altered",
        list(Findings),
        h("p", {}, runbook("docs/operations/audit.md")),
      ),
    Losses.length > 0 &&
      notice("warning", "Trails were lost with their disks", list(Losses), h("p", {}, acknowledge)),
    Findings.length + Losses.length === 0 &&
      notice(
        "ok",
        `The audit trails of ${region.Region} are intact`,
        h("p", {}, `${count(Trails.length, "trail")} verified. ${compared}`),
      ),
    without.length > 0 &&
      notice("warning", "Some nodes were not verified", list(without.map((node) => node.join("/")))),
    AcknowledgedLosses.length > 0 && notice("info", "Acknowledged as lost", list(AcknowledgedLosses)),
    card(
      {
        title: "Trails",
        description: "Nodes sign their trails periodically, so the newest calls can be unsigned.",
        flush: true,
      },
      table({ label: "Trails", columns: COLUMNS, rows: Trails }),
    ),
  ];
}
