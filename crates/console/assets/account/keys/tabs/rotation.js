// The Rotation tab: automatic and on-demand rotation, and the key's materials.

/** @import { GetKeyRotationStatusResponse, RotationsListEntry } from "../../../../types/kms.js" */
/** @import { Column } from "../../../shared/table.js" */
/** @import { Key } from "../calls.js" */
/** @import { Tab } from "../key.js" */
import { h } from "../../../shared/dom.js";
import { count } from "../../../shared/format.js";
import { checkbox, field, input } from "../../../shared/forms.js";
import { href, refresh } from "../../../shared/router.js";
import { pagedTable } from "../../../shared/table.js";
import { badge, button, card, command, empty, facts, linkButton, load, time } from "../../../shared/ui.js";
import { awsCommand, kms } from "../../api.js";
import { call, confirmChange, PAGE_ROWS } from "../calls.js";
import { labelOf, regionsOf } from "../model.js";
import { formPart, none, shortId, showPart, stateBadge } from "../parts.js";
import { deleteMaterial } from "../state-changes.js";
import { findRemovals, removalOf } from "../warnings.js";

/**
 * Returns the region that changes a multi-Region key's rotation, which is the primary's.
 * @param {Key} key
 */
function primaryRegion(key) {
  return regionsOf(key.metadata)[0];
}

/** @param {Key} key */
function sharedNote(key) {
  const region = primaryRegion(key);
  return region && h("p", {}, `This changes the primary key in ${region}, and applies to all its replicas.`);
}

/**
 * @param {Key} key
 * @param {GetKeyRotationStatusResponse | undefined} status
 */
function editRotation(key, status) {
  const { KeyId } = key;
  const enabled = checkbox("Rotate this key automatically", { checked: status?.KeyRotationEnabled ?? true });
  const value = String(status?.RotationPeriodInDays ?? 365);
  const days = input({ type: "number", min: 90, max: 2560, value, required: true });
  const period = formPart(field("Rotation period in days", days, { hint: "From 90 to 2,560." }));
  const update = () => showPart(period, enabled.input.checked);
  enabled.addEventListener("change", update);
  update();
  return confirmChange(
    { title: "Automatic rotation", submit: "Save", done: "The rotation settings were saved." },
    () => [
      enabled.input.checked
        ? call("EnableKeyRotation", { KeyId, RotationPeriodInDays: Number(days.value) }, primaryRegion(key))
        : call("DisableKeyRotation", { KeyId }, primaryRegion(key)),
    ],
    sharedNote(key),
    enabled,
    period,
  );
}

/** @param {Key} key */
function rotateNow(key) {
  return confirmChange(
    { title: "Rotate now", submit: "Rotate key", done: "The rotation has started." },
    () => [call("RotateKeyOnDemand", { KeyId: key.KeyId }, primaryRegion(key))],
    h("p", {}, "New ciphertexts will use new key material. Existing ciphertexts still decrypt."),
    h("p", {}, "A key can be rotated on demand 25 times. Its automatic rotation schedule does not change."),
    sharedNote(key),
  );
}

/** @param {Key} key */
function materialColumns(key) {
  /** @type {Column<RotationsListEntry>[]} */
  const columns = [
    {
      label: "Key material ID",
      cell: ({ KeyMaterialId = "", KeyMaterialDescription }) => [
        shortId(KeyMaterialId, "key material ID"),
        KeyMaterialDescription && h("div", { class: "muted small break" }, KeyMaterialDescription),
      ],
    },
    { label: "State", cell: (material) => stateBadge(material.KeyMaterialState ?? "") },
    {
      label: "Became current",
      cell: ({ RotationDate }) => (RotationDate ? time(RotationDate) : none()),
      class: "nowrap",
    },
    { label: "Rotation type", cell: ({ RotationType }) => (RotationType ? labelOf(RotationType) : none()) },
  ];
  if (key.metadata?.Origin !== "EXTERNAL") return columns;
  /** @param {RotationsListEntry} material */
  const action = ({ ImportState, KeyMaterialId = "", ValidTo }) => {
    const address = href(["keys", key.KeyId, "import"], { material: KeyMaterialId });
    if (ImportState !== "IMPORTED") return h("a", { href: address }, "Import");
    const remove = async () => (await deleteMaterial(key, KeyMaterialId)) && refresh();
    return [
      ValidTo !== undefined && [h("a", { href: address }, "Renew"), " "],
      button("Delete", remove, { small: true }),
    ];
  };
  /** @type {ReturnType<typeof findRemovals> | undefined} */
  let removals;
  /** @param {RotationsListEntry} material */
  const importState = async ({ ImportState = "", KeyMaterialId }) => {
    if (ImportState === "IMPORTED") return stateBadge(ImportState);
    removals ??= findRemovals(key);
    const removal = removalOf(await removals, KeyMaterialId);
    if (!removal) return stateBadge(ImportState);
    return [
      badge(removal.isExpiry ? "Expired" : "Deleted", "danger"),
      h("div", { class: "muted small" }, time(removal.time)),
    ];
  };
  columns.push(
    { label: "Import state", cell: (material) => load(() => importState(material), { compact: true }) },
    { label: "Expires", cell: ({ ValidTo }) => (ValidTo ? time(ValidTo) : none()), class: "nowrap" },
    { label: "Actions", cell: action, class: "actions" },
  );
  return columns;
}

/** @type {Tab} */
export function rotationTab(key) {
  const { KeyId } = key;
  const imported = key.metadata?.Origin === "EXTERNAL";
  /** @type {GetKeyRotationStatusResponse | undefined} */
  let status;
  const settings = load(async () => {
    status = await kms("GetKeyRotationStatus", { KeyId });
    const { RotationPeriodInDays: days, NextRotationDate: next, OnDemandRotationStartDate: started } = status;
    const state = status.KeyRotationEnabled ? badge("On", "ok") : badge("Off", "neutral");
    return facts([
      ["Automatic rotation", imported ? none("Not available for imported material") : state],
      days !== undefined && ["Period", count(days, "day")],
      next !== undefined && ["Next rotation", time(next)],
      started !== undefined && [
        "On-demand rotation",
        ["In progress, started ", time(started, { relative: true })],
      ],
    ]);
  });
  const listing = { KeyId, IncludeKeyMaterial: "ALL_KEY_MATERIAL" };
  const materials = pagedTable({
    label: "Key materials",
    columns: materialColumns(key),
    empty: empty({
      icon: "key",
      title: "No key material",
      text: "No material has been imported into this key.",
    }),
    fetchPage: async (Marker) => {
      const listed = await kms("ListKeyRotations", { ...listing, Limit: PAGE_ROWS, Marker });
      return { rows: listed.Rotations, next: listed.NextMarker };
    },
  });
  /** @type {(change: () => Promise<boolean>) => () => Promise<void>} */
  const act = (change) => async () => {
    if (!(await change())) return;
    settings.reload();
    materials.reload();
  };
  const actions = [
    imported
      ? linkButton("Import new material", href(["keys", KeyId, "import"], { new: "yes" }), { icon: "upload" })
      : button(
          "Edit rotation",
          act(() => editRotation(key, status)),
          { icon: "edit" },
        ),
    button(
      "Rotate now",
      act(() => rotateNow(key)),
      { icon: "refresh" },
    ),
  ];
  const description = imported
    ? "To rotate this key, import new material and then rotate on demand."
    : "Rotation adds new material and keeps the old. The key's ID, aliases and policy do not change.";
  return h(
    "div",
    { class: "stack" },
    card({ title: "Rotation", description, actions: !key.readOnly && actions }, settings),
    card({ title: "Key materials", flush: true }, materials),
    command(`${awsCommand("GetKeyRotationStatus", { KeyId })}\n${awsCommand("ListKeyRotations", listing)}`),
  );
}
