// The backups, seals, internal keys and certificates that a region needs for a restart or a restore.

/** @import { Region, Seal, Status } from "../../types/operator.js" */
/** @import { Page } from "../shared/router.js" */
/** @import { Column } from "../shared/table.js" */
import { h } from "../shared/dom.js";
import { count, duration } from "../shared/format.js";
import { table } from "../shared/table.js";
import { badge, card, command, dash, load, page, time } from "../shared/ui.js";
import { kmsctl, read } from "./api.js";
import { keyed, live, liveClock, outdatedNotice, snapshot } from "./parts/live.js";
import { problemList } from "./parts/problems.js";
import { backupView, bestNode, expiryView, isServing, regionName } from "./parts/regions.js";
import { rehearsalsCard } from "./parts/rehearsals.js";
import { mayAudit } from "./role.js";
import { completeStatus } from "./status.js";

const RELATED_PROBLEMS =
  /^(backup_|restore_|keys_await_backup|object_store_|seal|node_sealed|no_recovery_seal|certificate_|rotation_)/;

const PROVIDERS = new Map([
  ["file", "Root key file"],
  ["shamir", "Shamir shares"],
  ["passphrase", "Passphrase"],
  ["pkcs11", "HSM (PKCS#11)"],
  ["kms", "Another KMS"],
]);

/** @type {Column<Region>} */
const REGION = { label: "Region", cell: (region) => regionName(region.Region) };

/** @type {Page} */
export function backupsPage({ signal }) {
  const { view, controls } = snapshot(async () => ownKeysTable(await completeStatus()));
  return page(
    {
      title: "Backups and seals",
      subtitle: "To restore a region, you need a backup and a seal that opens its root key.",
      actions: liveClock(signal),
    },
    live(signal, (status) => {
      const problems = status.Problems.filter((problem) => RELATED_PROBLEMS.test(problem.Code));
      return [
        outdatedNotice(status),
        problems.length > 0 && card({ title: "Needs attention", flush: true }, problemList(problems)),
        backupsCard(status),
        certificatesCard(status),
        sealsCard(status),
      ];
    }),
    mayAudit() && rehearsalsCard(),
    card(
      {
        title: "Root and wrapping keys",
        description: "The root key protects the wrapping keys, which protect all key material.",
        actions: controls,
        flush: true,
      },
      view,
    ),
  );
}

/** @param {Status} status */
function backupsCard({ Regions }) {
  const schedule = (/** @type {Region} */ region) => {
    const intervals = region.Layout.Nodes.flatMap((node) => node.Health?.BackupIntervalS ?? []);
    return intervals.length > 0 ? `Every ${duration(Math.min(...intervals)).replace(/^1 /, "")}` : dash();
  };
  const recoveryPoint = (/** @type {Region} */ region) => {
    const lag = region.BackupLagMs;
    if (lag === null) return backupView(region);
    return lag < 1000 ? "Up to date" : `${duration(Math.round(lag / 1000))} ago`;
  };
  const newKeys = (/** @type {Region} */ { BackupRequired }) => {
    if (BackupRequired === null) return dash();
    return BackupRequired ? "Used once backed up" : "Used at once";
  };
  const proof = (/** @type {Region} */ { RestoreProofAgeS }) =>
    RestoreProofAgeS === null ? dash() : `${duration(RestoreProofAgeS)} ago`;
  const columns = [
    REGION,
    { label: "Recovery point", class: "nowrap", cell: recoveryPoint },
    { label: "Restore proved", class: "nowrap", cell: proof },
    { label: "New keys", class: "nowrap", cell: newKeys },
    { label: "Newest backup", class: "nowrap", cell: backupView },
    { label: "Schedule", class: "nowrap", cell: schedule },
  ];
  return card({ title: "Backups", flush: true }, table({ label: "Backups", columns, rows: Regions }));
}

/** @param {Status} status */
function certificatesCard({ Regions }) {
  const first = (/** @type {Region} */ region) => {
    const all = region.Layout.Nodes.flatMap((node) =>
      (node.Health?.Certificates ?? []).map(({ Listener, ExpiresAt = "" }) => ({
        at: ExpiresAt,
        name: `${Listener}, node ${node.NodeId}`,
      })),
    );
    return all.sort((a, b) => a.at.localeCompare(b.at))[0]?.name ?? dash();
  };
  /** @type {Column<Region>[]} */
  const columns = [
    REGION,
    { label: "First expiry", class: "nowrap", cell: (region) => expiryView(region.CertificateExpiresInS) },
    { label: "Listener", class: "nowrap", cell: first },
  ];
  return card(
    { title: "Certificates", flush: true },
    table({ label: "Certificates", columns, rows: Regions }),
  );
}

/** @typedef {{ region: Region, seal: Seal, nodes: number[] }} SealRow */

/**
 * Returns a row for each seal. Nodes on which it is in the same state share the row.
 * @param {Region} region
 */
function sealRows(region) {
  /** @type {Map<string, SealRow>} */
  const rows = new Map();
  for (const node of region.Layout.Nodes) {
    for (const seal of node.Seals?.Seals ?? []) {
      const key = JSON.stringify([seal.Name, seal.RootKeyId, seal.Tested, seal.Problem]);
      rows.set(key, { region, seal, nodes: [...(rows.get(key)?.nodes ?? []), node.NodeId] });
    }
  }
  return [...rows.values()];
}

/** @param {Status} status */
function sealsCard({ Regions }) {
  const stateOf = (/** @type {Seal} */ seal) => {
    if (seal.Problem) return badge("Does not open", "danger");
    return seal.Tested ? badge("Tested", "ok") : badge("Never tested", "warning");
  };
  /** @type {Column<SealRow>[]} */
  const columns = [
    { label: "Region", cell: ({ region }) => regionName(region.Region) },
    { label: "Seal", class: "nowrap", cell: ({ seal }) => seal.Name },
    { label: "Provider", class: "nowrap", cell: ({ seal }) => PROVIDERS.get(seal.Provider) ?? seal.Provider },
    {
      label: "Opens",
      class: "nowrap",
      cell: ({ seal }) => (seal.Automatic ? "Automatically" : "By operators"),
    },
    { label: "State", cell: ({ seal }) => stateOf(seal) },
    { label: "Nodes", class: "nowrap", cell: ({ nodes }) => nodes.join(", ") },
    {
      label: "Detail",
      class: "wide",
      cell: ({ seal }) => h("span", { class: "small" }, seal.Problem ?? seal.Detail),
    },
  ];
  const unknown = Regions.filter((region) => sealRows(region).length === 0).map((region) => region.Region);
  const commands = Regions.map((region) => kmsctl(region, "seal", "status")).join("\n");
  return card(
    { title: "Seals", description: "A seal is an encrypted copy of a region's root key.", flush: true },
    table({
      label: "Seals",
      columns,
      rows: Regions.flatMap(sealRows),
      empty: "No node has reported its seals",
    }),
    h(
      "div",
      { class: "card-footer stack tight" },
      unknown.length > 0 && h("p", { class: "muted" }, `The seals of ${unknown.join(", ")} are unknown.`),
      keyed(commands, command(commands)),
    ),
  );
}

/** @param {Status} status */
function ownKeysTable({ Regions }) {
  const rootKey = (/** @type {Region} */ region) => {
    const hierarchy = bestNode(region)?.KeyHierarchy;
    if (!hierarchy) return dash();
    return [
      h("span", { class: "mono break" }, hierarchy.RootKeyId),
      " ",
      hierarchy.RootKeyRotation && badge("Rotating", "info"),
    ];
  };
  const wrappingKeys = async (/** @type {Region} */ region) => {
    const { WrappingKeys } = await read(region, "WrappingKeys", {});
    return WrappingKeys.map((key) =>
      h("div", {}, `Key ${key.Id}: ${key.State.toLowerCase()}, wraps ${count(key.ReferenceCount, "secret")}`),
    );
  };
  const nextRotation = (/** @type {Region} */ region) => {
    const hierarchy = bestNode(region)?.KeyHierarchy;
    if (!hierarchy) return dash();
    return hierarchy.NextWrappingKeyRotation ? time(hierarchy.NextWrappingKeyRotation) : "Not scheduled";
  };
  /** @type {Column<Region>[]} */
  const columns = [
    REGION,
    { label: "Root key", cell: rootKey },
    {
      label: "Wrapping keys",
      class: "nowrap",
      cell: (region) => (isServing(region) ? load(() => wrappingKeys(region), { compact: true }) : dash()),
    },
    { label: "Next wrapping key", class: "nowrap", cell: nextRotation },
  ];
  const commands = Regions.map((region) => kmsctl(region, "region", "key-hierarchy")).join("\n");
  return [
    table({ label: "Root and wrapping keys", columns, rows: Regions }),
    h("div", { class: "card-footer" }, command(commands)),
  ];
}
