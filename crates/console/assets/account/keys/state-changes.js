// The dialogs that change whether a key can be used. Each resolves to whether it changed the key.

/** @import { Key } from "./calls.js" */
import { h } from "../../shared/dom.js";
import { facts, load, notice } from "../../shared/ui.js";
import { session } from "../api.js";
import { config } from "../config.js";
import { call, confirmChange } from "./calls.js";
import { keyIn, otherCopies, unlessLinked } from "./copies.js";
import { partnersOf } from "./model.js";
import { lastUse, nameOf } from "./parts.js";

/**
 * Returns a sentence around the key's name.
 * @param {string} before
 * @param {Key} key
 * @param {string} after
 */
function about(before, key, after) {
  return h("p", {}, before, h("strong", { class: "break" }, nameOf(key)), after);
}

/**
 * @param {"Enable" | "Disable"} verb
 * @param {Key} key
 * @param {string} [region] The region of another copy.
 */
function stateCall(verb, key, region) {
  const KeyId = region ? keyIn(key, region) : key.KeyId;
  return {
    label: `${verb} the key in ${region ?? session().region}`,
    ...call(`${verb}Key`, { KeyId }, region),
  };
}

/** @param {Key} key */
export function enableKey(key) {
  const others = otherCopies(key, "Also enable the key in");
  return confirmChange(
    { title: "Enable key", submit: "Enable key", done: "The key is enabled." },
    () => [
      stateCall("Enable", key),
      ...others.chosen().map((region) => unlessLinked(key, stateCall("Enable", key, region))),
    ],
    about("Callers with permission can use ", key, " again at once."),
    others.boxes,
  );
}

/** @param {Key} key */
export function disableKey(key) {
  const regions = [session().region, ...partnersOf(key.metadata)].join(" and ");
  const others = otherCopies(key, "Also disable the key in");
  return confirmChange(
    { title: "Disable key", submit: "Disable key", done: "The key is disabled.", danger: true },
    () => [stateCall("Disable", key), ...others.chosen().map((other) => stateCall("Disable", key, other))],
    about("Cryptographic operations with ", key, ` fail in ${regions} until you enable it again.`),
    config.standIn &&
      notice("warning", undefined, `Enabling the key again needs ${config.region} or a failover.`),
    key.metadata?.MultiRegion &&
      h(
        "p",
        {},
        "Copies in other regions stay enabled, unless you choose them or they are linked to this one.",
      ),
    others.boxes,
    facts([["Last use", load(() => lastUse(key.KeyId), { compact: true })]]),
  );
}

/** @param {Key} key */
export function cancelDeletion(key) {
  return confirmChange(
    { title: "Cancel key deletion", submit: "Keep the key", done: "The deletion was canceled." },
    () => [call("CancelKeyDeletion", { KeyId: key.KeyId })],
    about("The key ", key, " will not be deleted. It stays disabled until you enable it."),
  );
}

/**
 * @param {Key} key
 * @param {string} [KeyMaterialId] Defaults to the current material.
 */
export function deleteMaterial(key, KeyMaterialId) {
  return confirmChange(
    {
      title: "Delete key material",
      submit: "Delete key material",
      done: "The key material was deleted.",
      danger: true,
      typeToConfirm: "delete",
    },
    () => [call("DeleteImportedKeyMaterial", { KeyId: key.KeyId, KeyMaterialId })],
    about("This deletes imported material of ", key, ` in ${session().region}, without a waiting period.`),
    notice(
      "warning",
      "Make sure that you have your own copy",
      "If the key has used this material, it is unusable until you import exactly the same bytes again.",
    ),
  );
}
