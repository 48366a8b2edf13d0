// A key's page: its configuration, its actions and its tabs.

/** @import { KeyMetadata } from "../../../types/kms.js" */
/** @import { Child } from "../../shared/dom.js" */
/** @import { Page } from "../../shared/router.js" */
/** @import { Key } from "./calls.js" */
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { field, textarea } from "../../shared/forms.js";
import { href, navigate, refresh, replaceAddress } from "../../shared/router.js";
import {
  button,
  card,
  copyable,
  empty,
  errorView,
  facts,
  linkButton,
  load,
  menu,
  notice,
  page,
  tabs,
  time,
} from "../../shared/ui.js";
import { session } from "../api.js";
import { config } from "../config.js";
import { call, confirmChange, hasCode, isUnserved, loadKey, settle } from "./calls.js";
import {
  hasPublicKey,
  isPendingDeletion,
  labelOf,
  parseArn,
  partnersOf,
  regionsOf,
  SYMMETRIC,
} from "./model.js";
import { KEYS_CRUMB, nameOf, none, regionLink, stateBadge, wideFact } from "./parts.js";
import { cancelDeletion, deleteMaterial, disableKey, enableKey } from "./state-changes.js";
import { lossWarning, missingMaterials } from "./warnings.js";

/** @typedef {(key: Key, query: URLSearchParams) => Child | Promise<Child>} Tab */

/** @type {{ id: string, label: string, when?: (key: Key) => unknown, load: () => Promise<Tab> }[]} */
const TABS = [
  { id: "policy", label: "Key policy", load: async () => (await import("./tabs/policy.js")).policyTab },
  { id: "grants", label: "Grants", load: async () => (await import("./tabs/grants.js")).grantsTab },
  {
    id: "rotation",
    label: "Rotation",
    when: (key) => key.kind.KeySpec === SYMMETRIC && !key.metadata?.CustomKeyStoreId,
    load: async () => (await import("./tabs/rotation.js")).rotationTab,
  },
  { id: "aliases", label: "Aliases", load: async () => (await import("./tabs/labels.js")).aliasesTab },
  { id: "tags", label: "Tags", load: async () => (await import("./tabs/labels.js")).tagsTab },
  {
    id: "regions",
    label: "Regions",
    when: (key) => key.metadata?.MultiRegion,
    load: async () => (await import("./tabs/regions.js")).regionsTab,
  },
  {
    id: "public-key",
    label: "Public key",
    when: (key) => hasPublicKey(key.kind),
    load: async () => (await import("./tabs/public-key.js")).publicKeyTab,
  },
  { id: "usage", label: "Usage", load: async () => (await import("./tabs/usage.js")).usageTab },
  {
    id: "try",
    label: "Try",
    when: (key) => !key.readOnly,
    load: async () => (await import("./tabs/try.js")).tryTab,
  },
  { id: "access", label: "Check access", load: async () => (await import("./tabs/access.js")).accessTab },
];

/** @type {Page} */
export async function keyPage({ params, query, signal }) {
  const reference = params.id ?? "";
  const region = parseArn(reference)?.region ?? session().region;
  if (region !== session().region) {
    const action = regionLink(region, href(["keys", reference]), `Open the key in ${region}`);
    return absentKey(`This key is in ${region}`, "Each region has its own console.", action);
  }
  const { value: key, error } = await settle(loadKey(reference, signal));
  if (hasCode(error, "NotFoundException")) {
    const text = `${region} has no key “${reference}”. It may have been deleted, or be in another region.`;
    return absentKey("Key not found", text, linkButton("View all keys", KEYS_CRUMB[1]));
  }
  if (!key) throw error;

  const { metadata } = key;
  const shown = TABS.filter((tab) => tab.when?.(key) ?? !tab.when);
  return page(
    {
      title: nameOf(key),
      crumbs: [key.readOnly ? ["Service managed keys", href(["service-keys"])] : KEYS_CRUMB],
      badges: metadata && stateBadge(metadata.KeyState),
      actions: [
        button("Refresh", refresh, { icon: "refresh" }),
        !key.readOnly &&
          metadata &&
          !isPendingDeletion(metadata) &&
          linkButton("Give an application access", href(["keys", key.KeyId, "application"]), {
            icon: "user",
          }),
        !key.readOnly && actionsMenu(key),
      ],
    },
    isUnserved(key.error) && undescribedNotice(key),
    metadata && stateNotice(key, metadata),
    metadata && lossWarning(key, metadata),
    card(
      { title: "General configuration" },
      metadata && configuration(metadata),
      key.error && errorView(key.error),
      wideFact("ARN", copyable(key.arn, "key ARN")),
    ),
    tabs({
      label: "Key details",
      selected: shown.find((tab) => tab.id === params.tab)?.id,
      onSelect: (id) => replaceAddress(href(["keys", key.KeyId, id])),
      tabs: shown.map(({ id, label, load: loadTab }) => ({
        id,
        label,
        render: async () => (await loadTab())(key, query),
      })),
    }),
  );
}

/**
 * @param {string} title
 * @param {string} text
 * @param {Child} action
 */
function absentKey(title, text, action) {
  return page({ title: "Key", crumbs: [KEYS_CRUMB] }, card({}, empty({ icon: "key", title, text, action })));
}

/**
 * Returns an action that renders the page again if it changed the key.
 * @param {(key: Key) => Promise<boolean>} change
 * @param {Key} key
 */
function thenRefresh(change, key) {
  return async () => {
    if (await change(key)) refresh();
  };
}

/**
 * Lists the actions that the key's state allows, or all of them if the state is unknown.
 * @param {Key} key
 */
function actionsMenu(key) {
  const { metadata } = key;
  /** @param {string[]} states */
  const isIn = (...states) => !metadata || states.includes(metadata.KeyState);
  const deleting = metadata !== undefined && isPendingDeletion(metadata);
  const imported = !metadata || metadata.Origin === "EXTERNAL";
  return menu("Key actions", [
    isIn("Disabled", "Unavailable") && { label: "Enable", action: thenRefresh(enableKey, key) },
    isIn("Enabled", "Unavailable") && { label: "Disable", action: thenRefresh(disableKey, key) },
    !deleting && { label: "Edit description", action: thenRefresh(editDescription, key) },
    imported &&
      !deleting && {
        label: "Import key material",
        action: () => navigate(href(["keys", key.KeyId, "import"])),
      },
    imported &&
      metadata?.KeyState !== "PendingImport" && {
        label: "Delete key material",
        danger: true,
        action: thenRefresh(deleteMaterial, key),
      },
    (deleting || !metadata) && { label: "Cancel key deletion", action: thenRefresh(cancelDeletion, key) },
    !deleting && {
      label: "Schedule key deletion",
      danger: true,
      action: () => navigate(href(["keys", key.KeyId, "delete"])),
    },
  ]);
}

/** @param {Key} key */
function editDescription(key) {
  const text = textarea({ rows: 4, maxlength: 8192, value: key.metadata?.Description ?? "" });
  return confirmChange(
    { title: "Edit description", submit: "Save", done: "The description was saved." },
    () => [call("UpdateKeyDescription", { KeyId: key.KeyId, Description: text.value })],
    field("Description", text, { hint: "Audit records contain the description, so put no secrets in it." }),
  );
}

/** @param {Key} key */
function undescribedNotice(key) {
  const text =
    "Its state is unknown. If it is a protected key with imported material, you can still disable it or delete that material.";
  return notice(
    "warning",
    `${config.standIn} cannot describe this key`,
    h(
      "div",
      { class: "row spread" },
      h("span", {}, text),
      button("Disable key", thenRefresh(disableKey, key)),
    ),
  );
}

/**
 * Explains a state in which the key cannot be used, and offers the next step.
 * @param {Key} key
 * @param {KeyMetadata} metadata
 * @returns {Child}
 */
function stateNotice(key, metadata) {
  /** @type {(text: Child, action: Child) => Child} */
  const body = (text, action) => h("div", { class: "row spread" }, h("span", {}, text), action);
  const cancel = button("Cancel key deletion", thenRefresh(cancelDeletion, key));
  switch (metadata.KeyState) {
    case "PendingDeletion":
      return notice(
        "danger",
        "This key is scheduled for deletion",
        body(["It cannot be used, and will be deleted on ", time(metadata.DeletionDate), "."], cancel),
      );
    case "PendingReplicaDeletion": {
      const period = count(metadata.PendingDeletionWindowInDays ?? 30, "day");
      const text = `It cannot be used. Its waiting period of ${period} starts when its last replica is deleted.`;
      return notice("danger", "This key is scheduled for deletion", body(text, cancel));
    }
    case "Disabled":
      return notice(
        "info",
        "This key is disabled",
        body(
          "Cryptographic operations fail until you enable it.",
          button("Enable key", thenRefresh(enableKey, key)),
        ),
      );
    case "PendingImport":
      return notice(
        "warning",
        "This key needs key material",
        body(
          "It cannot be used until you import its material in this region.",
          linkButton("Import key material", href(["keys", key.KeyId, "import"]), { icon: "upload" }),
        ),
        load(() => missingMaterials(key)),
      );
    case "Unavailable":
      return notice(
        "warning",
        "This key's key store is not connected",
        body(
          "The key cannot be used until the key store is connected.",
          linkButton("View key store", href(["key-stores", metadata.CustomKeyStoreId ?? ""])),
        ),
      );
    default:
      return undefined;
  }
}

/** @param {KeyMetadata} metadata */
function configuration(metadata) {
  const {
    CustomKeyStoreId: store,
    MultiRegionConfiguration: copies,
    XksKeyConfiguration: external,
  } = metadata;
  const replicas = regionsOf(metadata).length - 1;
  const regionality =
    copies?.MultiRegionKeyType === "PRIMARY"
      ? `Multi-Region primary, ${replicas > 0 ? count(replicas, "replica") : "no replicas"}`
      : `Multi-Region replica of ${copies?.PrimaryKey?.Region}`;
  const partners = partnersOf(metadata).join(", ");
  const without = metadata.Origin === "EXTERNAL" ? " without its material" : "";
  // A key that a successor has created is not in its own region yet.
  const also = config.standIn ? "" : "also ";
  const ordinary = partners ? `Ordinary, ${also}stored in ${partners}${without}` : "Single-Region";
  return facts([
    ["Key spec", metadata.KeySpec],
    ["Key usage", labelOf(metadata.KeyUsage)],
    [
      "Origin",
      store
        ? h("a", { href: href(["key-stores", store]) }, labelOf(metadata.Origin))
        : labelOf(metadata.Origin),
    ],
    ["Regionality", copies ? regionality : ordinary],
    metadata.OutageProtection !== undefined && ["In an outage", metadata.OutageProtection],
    ["Created", time(metadata.CreationDate)],
    metadata.ValidTo !== undefined && ["Key material expires", time(metadata.ValidTo)],
    external !== undefined && ["External key ID", external.Id],
    [
      "Description",
      metadata.Description
        ? h("div", { class: "key-description", tabindex: 0 }, metadata.Description)
        : none(),
    ],
  ]);
}
