// Warns that a key is about to be lost to its callers, by an expiry or a deletion.

/** @import { KeyMetadata } from "../../../types/kms.js" */
/** @import { AuditRecord } from "../../shared/audit.js" */
/** @import { Child } from "../../shared/dom.js" */
/** @import { Key } from "./calls.js" */
import { callerOf } from "../../shared/audit.js";
import { h } from "../../shared/dom.js";
import { href } from "../../shared/router.js";
import { badge, linkButton, load, notice, time } from "../../shared/ui.js";
import { lookupEvents } from "../api.js";
import { serverNow } from "../clock.js";
import { settle } from "./calls.js";
import { CRYPTOGRAPHIC_OPERATIONS, isPendingDeletion } from "./model.js";

/** `kmsctl status` warns for the same period. */
const EXPIRY_WARNING_S = 14 * 86_400;

/** The most pages of audit records that are searched for a refused call. */
const PAGES_MAX = 5;

/** @param {KeyMetadata} metadata */
function expiresSoon(metadata) {
  if (metadata.ValidTo === undefined || isPendingDeletion(metadata)) return false;
  return metadata.ValidTo - serverNow().getTime() / 1000 <= EXPIRY_WARNING_S;
}

/**
 * Marks a key in a list if its material expires soon.
 * @param {KeyMetadata} metadata
 * @returns {Child}
 */
export function expiryBadge(metadata) {
  return expiresSoon(metadata) && h("div", {}, badge("Expires soon", "warning"));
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

  return warning(
    "This key's material expires soon",
    ["The key stops working on ", time(metadata.ValidTo), ", unless you import the same material again."],
    linkButton("Import it again", href(["keys", key.KeyId, "import"]), { icon: "upload" }),
  );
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
