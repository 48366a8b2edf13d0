// Warns that a key is lost to its callers, or is about to be, by an expiry or a deletion.

/** @import { KeyMetadata, RotationsListEntry } from "../../../types/kms.js" */
/** @import { AuditRecord } from "../../shared/audit.js" */
/** @import { Child } from "../../shared/dom.js" */
/** @import { Key } from "./calls.js" */
import { callerOf } from "../../shared/audit.js";
import { h } from "../../shared/dom.js";
import { href } from "../../shared/router.js";
import { badge, linkButton, load, notice, time } from "../../shared/ui.js";
import { lookupEvents } from "../api.js";
import { serverNow } from "../clock.js";
import { materialsOf, settle } from "./calls.js";
import { CRYPTOGRAPHIC_OPERATIONS, isPendingDeletion, SYMMETRIC } from "./model.js";
import { materialName } from "./parts.js";

/** `kmsctl status` warns for the same period. */
const EXPIRY_WARNING_S = 14 * 86_400;

/** The most pages of audit records that are read in one search. */
const PAGES_MAX = 5;

const EXPIRY_EVENT = "DeleteExpiredKeyMaterial";

/** @param {{ ValidTo?: number }} material */
function expiresSoon({ ValidTo }) {
  return ValidTo !== undefined && ValidTo - serverNow().getTime() / 1000 <= EXPIRY_WARNING_S;
}

/**
 * Marks a key in a list if its material expires soon, or is gone.
 * @param {KeyMetadata} metadata
 * @returns {Child}
 */
export function expiryBadge(metadata) {
  if (metadata.KeyState === "PendingImport" && metadata.CurrentKeyMaterialId)
    return h("div", { class: "muted small" }, "Needs its existing material");
  return (
    !isPendingDeletion(metadata) && expiresSoon(metadata) && h("div", {}, badge("Expires soon", "warning"))
  );
}

/**
 * Returns the warning for a key's page, if the key needs one.
 * @param {Key} key
 * @param {KeyMetadata} metadata
 * @returns {Child}
 */
export function lossWarning(key, metadata) {
  if (isPendingDeletion(metadata)) return load(() => refusalNotice(key));
  if (!expiresSoon(metadata)) return undefined;

  const rows = async () => {
    const expiring = (await usedMaterials(key)).filter(expiresSoon);
    return (expiring.length > 0 ? expiring : [{ ValidTo: metadata.ValidTo }]).map((material) =>
      materialRow(key, material, [" expires on ", time(material.ValidTo), "."]),
    );
  };
  return notice(
    "warning",
    "This key's material expires soon",
    h(
      "p",
      {},
      "The key stops working when any of its materials expires, unless you import the same bytes again.",
    ),
    load(rows),
  );
}

/** @typedef {Partial<RotationsListEntry>} Material */

/**
 * Returns the materials without which a key cannot be used, or none if they cannot be listed.
 * @param {Key} key
 * @returns {Promise<Material[]>}
 */
async function usedMaterials({ KeyId, kind }) {
  const { value = [] } = kind.KeySpec === SYMMETRIC ? await settle(materialsOf(KeyId)) : {};
  return value.filter((material) => !material.KeyMaterialState?.startsWith("PENDING"));
}

/**
 * @param {Key} key
 * @param {Material} material
 * @param {Child} text
 */
function materialRow({ KeyId }, material, text) {
  const address = href(["keys", KeyId, "import"], { material: material.KeyMaterialId });
  const action = linkButton("Import it again", address, { icon: "upload" });
  return h("div", { class: "row spread" }, h("span", {}, materialName(material), text), action);
}

/** @typedef {{ id?: string, time: string, isExpiry: boolean }} Removal */

/**
 * Returns the expiries and deletions of a key's materials, newest first, as far as the caller can find them.
 * Only the audit trail has them: KMS describes such material as it does one that was never imported.
 * @param {Key} key
 * @returns {Promise<Removal[]>}
 */
export async function findRemovals({ arn, kind }) {
  const search = async (/** @type {string} */ name) => {
    /** @type {AuditRecord[]} */
    const records = [];
    /** @type {string | undefined} */
    let next;
    for (let pages = 0; pages < PAGES_MAX && (pages === 0 || next); pages++) {
      const { value } = await settle(lookupEvents({ attribute: ["EventName", name], next }));
      records.push(...(value?.records ?? []));
      next = value?.next;
    }
    return records;
  };
  return (await Promise.all([EXPIRY_EVENT, "DeleteImportedKeyMaterial"].map(search)))
    .flat()
    .filter((record) => !record.errorCode && record.resources?.some(({ ARN }) => ARN === arn))
    .sort((a, b) => Date.parse(b.eventTime) - Date.parse(a.eventTime))
    .map((record) => ({
      // The APIs show only a symmetric key's material ids.
      id:
        kind.KeySpec === SYMMETRIC
          ? (record.serviceEventDetails ?? record.responseElements)?.keyMaterialId
          : undefined,
      time: record.eventTime,
      isExpiry: record.eventName === EXPIRY_EVENT,
    }));
}

/**
 * Returns the latest removal of a material, or of any material if its id is unknown.
 * @param {Removal[]} removals
 * @param {string | undefined} id
 */
export function removalOf(removals, id) {
  return removals.find((removal) => !id || !removal.id || removal.id === id);
}

/**
 * Says which materials a key that is pending import lacks, and why. It is empty for a key that never had any.
 * @param {Key} key
 * @returns {Promise<Child>}
 */
export async function missingMaterials(key) {
  const { kind, metadata } = key;
  if (kind.KeySpec === SYMMETRIC && !metadata?.CurrentKeyMaterialId) return undefined;
  const [materials, removals] = await Promise.all([usedMaterials(key), findRemovals(key)]);
  if (kind.KeySpec !== SYMMETRIC && removals.length === 0)
    return h(
      "p",
      {},
      "If the key has had material that expired or was deleted, it needs the same bytes again.",
    );

  const missing = materials.filter((material) => material.ImportState !== "IMPORTED");
  return (missing.length > 0 ? missing : [{}]).map((material) => {
    const removal = removalOf(removals, material.KeyMaterialId);
    const text = removal
      ? [removal.isExpiry ? " expired on " : " was deleted on ", time(removal.time), "."]
      : " has expired, was deleted, or was imported only in another region.";
    return materialRow(key, material, text);
  });
}

/**
 * @param {string} title
 * @param {Child} text
 * @param {Child} action
 */
function warning(title, text, action) {
  return notice("warning", title, h("div", { class: "row spread" }, h("span", {}, text), action));
}

/** @param {Key} key */
async function refusalNotice(key) {
  const { value } = await settle(findRefusal(key));
  const refusal = value?.refusal;
  if (refusal) {
    const when = time(refusal.eventTime, { relative: true });
    return warning(
      "Callers still need this key",
      [`It refused ${refusal.eventName} for ${callerOf(refusal)} `, when, "."],
      linkButton("View callers", href(["keys", key.KeyId, "usage"])),
    );
  }

  const text = value?.isComplete
    ? "No caller in this region has been refused since the deletion was scheduled."
    : "Callers may still need this key: not all of its audit records could be searched. See the Usage tab.";
  return h("p", { class: "muted" }, text);
}

/**
 * Searches the audit trail for the newest call that was refused since the key's deletion was scheduled.
 * @param {Key} key
 * @returns {Promise<{ refusal?: AuditRecord, isComplete: boolean }>}
 */
async function findRefusal(key) {
  /** @type {string | undefined} */
  let next;
  let isComplete = true;
  for (let pages = 0; pages < PAGES_MAX; pages++) {
    const found = await lookupEvents({ attribute: ["ResourceName", key.arn], next });
    if (found.unsearched.length > 0) isComplete = false;

    for (const record of found.records) {
      if (isRefusal(record, key)) return { refusal: record, isComplete };
      if (record.eventName === "ScheduleKeyDeletion" && !record.errorCode) return { isComplete };
    }
    next = found.next;
    if (!next) break;
  }
  return { isComplete: false };
}

/**
 * ReEncrypt has two keys, so the error must name this one.
 * @param {AuditRecord} record
 * @param {Key} key
 */
function isRefusal({ eventName, errorCode, errorMessage = "" }, key) {
  const isInvalidState = errorCode === "KMSInvalidStateException" && errorMessage.includes(key.id);
  return isInvalidState && CRYPTOGRAPHIC_OPERATIONS.has(eventName);
}
