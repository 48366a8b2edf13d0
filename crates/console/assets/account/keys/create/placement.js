// Tells the wizard's user which regions will hold a new key, and whether it survives an outage.

import { h } from "../../../shared/dom.js";
import { ApiError } from "../../../shared/errors.js";
import { notice } from "../../../shared/ui.js";
import { kms, regions, session } from "../../api.js";

/**
 * The regions that get a copy of the account's ordinary keys, or `undefined` if that could not be read.
 * @typedef {string[] | undefined} Partners
 */

/**
 * @param {AbortSignal} signal
 * @returns {Promise<Partners>}
 */
export async function loadPartners(signal) {
  try {
    return (await kms("ListKeys", { Limit: 1, Search: {} }, { signal })).NewKeyCopies?.Regions;
  } catch (error) {
    if (error instanceof ApiError && error.denied) return undefined;
    throw error;
  }
}

/** @param {Partners} partners */
export function regionalityOptions(partners) {
  const single = partners?.length
    ? {
        label: "Ordinary key (recommended)",
        hint: "It has one ARN and no replicas. This cannot be changed later.",
      }
    : { label: "Single-Region key", hint: "You cannot add replicas to it later." };
  const multi = {
    label: "Multi-Region key",
    hint: "You create its replicas. Each has its own ARN, for applications in that region.",
  };
  return [
    { value: "single", ...single },
    { value: "multi", ...multi },
  ];
}

/**
 * Returns the regions that will hold a new key, and a notice that explains them.
 * @param {{ Origin?: string, MultiRegion?: boolean }} key
 * @param {string[]} replicas
 * @param {Partners} partners
 */
export function placement(key, replicas, partners) {
  const { region } = session();
  if (key.MultiRegion) {
    return { regions: [region, ...replicas], notice: multiRegionNotice(replicas, partners ?? []) };
  }
  if (key.Origin === "AWS_KMS") {
    return { regions: [region, ...(partners ?? [])], notice: ordinaryNotice(partners) };
  }

  const text =
    key.Origin === "EXTERNAL"
      ? "Imported material is never copied. To survive an outage, import it into each copy of a multi-Region key."
      : "Even a protected account does not copy the keys of a custom key store.";
  const stops = notice("warning", `The key stops while ${region} is down`, h("p", {}, text));
  return { regions: [region], notice: !!partners?.length && stops };
}

/** @param {Partners} partners */
function ordinaryNotice(partners) {
  const { region } = session();
  if (!partners) {
    const text =
      "A protected account copies its keys to other regions. The console could not check this account, which " +
      "needs kms:ListKeys. Ask an operator if the location matters.";
    return notice("warning", "The key may be copied to other regions", h("p", {}, text));
  }

  if (partners.length > 0) {
    const names = partners.join(", ");
    const text =
      `This account is protected, so ${names} can serve the key while ${region} is down. ` +
      "Applications keep the same ARN, aliases and policies.";
    return notice("info", `The key material is also stored in ${names}`, h("p", {}, text));
  }

  const text =
    "This account is not protected, so no other region gets a copy. An operator can protect the account, " +
    "which also copies its existing keys to other regions.";
  return regions().length > 1 && notice("info", `The key stops while ${region} is down`, h("p", {}, text));
}

/**
 * @param {string[]} replicas
 * @param {string[]} partners
 */
function multiRegionNotice(replicas, partners) {
  if (partners.length === 0) return undefined;

  const missing = partners.filter((partner) => !replicas.includes(partner));
  const text =
    missing.length > 0
      ? `To survive an outage of ${session().region}, this key needs a replica in ${missing.join(", ")}.`
      : "Changes to its state, policy and aliases do not reach the replicas until you link them.";
  return notice("warning", "The account's protection excludes multi-Region keys", h("p", {}, text));
}
