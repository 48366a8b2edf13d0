// The forms of the creation wizard's first four steps. Each returns its content and functions for its values.

/** @import { KeyKind } from "../model.js" */
/** @import { Partners } from "./placement.js" */
import { fill, h } from "../../../shared/dom.js";
import { checkbox, choices, field, input, pairsEditor, select, textarea } from "../../../shared/forms.js";
import { href } from "../../../shared/router.js";
import { load, notice } from "../../../shared/ui.js";
import { kms, regions } from "../../api.js";
import { PURPOSES, SYMMETRIC } from "../model.js";
import { ALIAS_HINT, aliasInput, checkboxGroup, formPart, showPart, toTags } from "../parts.js";
import { loadPrincipals, principalPicker } from "../principals.js";
import { placement, regionalityOptions } from "./placement.js";

export function purposeStep() {
  const spec = select([SYMMETRIC], {});
  const chosen = () => PURPOSES.find((each) => each.value === purpose.value) ?? PURPOSES[0];
  const onchange = () =>
    fill(
      spec,
      chosen().specs.map((value) => h("option", { value }, value)),
    );
  const purpose = choices("What is the key for?", PURPOSES, { value: "symmetric", onchange });
  return {
    content: [
      purpose,
      field("Key spec", spec, { hint: "The purpose and the key spec cannot be changed later." }),
    ],
    /** @returns {KeyKind} */
    kind: () => ({ KeySpec: spec.value, KeyUsage: chosen().usage }),
  };
}

/** Returns the choice of a connected key store, and of the external key if that store needs one. */
function storeChooser() {
  const store = select([], { required: true });
  const externalId = input({ required: true, maxlength: 128 });
  const external = formPart(
    field("External key ID", externalId, { hint: "The key's ID in your key manager." }),
  );
  /** @type {Map<string, string>} */
  const types = new Map();
  const origin = () => types.get(store.value);
  const update = () => showPart(external, origin() === "EXTERNAL_KEY_STORE");
  store.addEventListener("change", update);

  async function list() {
    const { CustomKeyStores } = await kms("DescribeCustomKeyStores", {});
    const connected = CustomKeyStores.filter((each) => each.ConnectionState === "CONNECTED");
    if (connected.length === 0) {
      return notice(
        "info",
        "No key store is connected",
        h("a", { href: href(["key-stores"]) }, "View custom key stores"),
      );
    }
    for (const each of connected) types.set(each.CustomKeyStoreId, each.CustomKeyStoreType);
    fill(
      store,
      connected.map((each) => h("option", { value: each.CustomKeyStoreId }, each.CustomKeyStoreName)),
    );
    update();
    return h("div", { class: "stack" }, field("Key store", store), external);
  }

  const values = () => ({
    Origin: origin(),
    CustomKeyStoreId: store.value,
    XksKeyId: origin() === "EXTERNAL_KEY_STORE" ? externalId.value.trim() : undefined,
  });
  return { list, values };
}

/**
 * The origins and the rotation that are offered depend on the key spec, which `setSpec` gives. It keeps every
 * choice that the spec allows, and names the others.
 * @param {Partners} partners
 */
export function originStep(partners) {
  let symmetric = true;
  const origin = choices(
    "Where does the key material come from?",
    [
      {
        value: "AWS_KMS",
        label: "Generate it",
        hint: "Concord generates the material, and never returns it.",
      },
      {
        value: "EXTERNAL",
        label: "Import it",
        hint: "You import your own material after this wizard, and keep a copy. Not for post-quantum keys.",
      },
      {
        value: "store",
        label: "Custom key store",
        hint: "Your HSMs or your key manager hold the material. Only for symmetric encryption.",
      },
    ],
    { value: "AWS_KMS", onchange: update },
  );
  const regionality = choices("Does the key need replicas?", regionalityOptions(partners), {
    value: "single",
    onchange: update,
  });
  const others = regions().slice(1);
  const replicas = checkboxGroup("Create replicas now in", others);
  const rotate = checkbox(
    "Rotate the key material automatically every year",
    {},
    "Existing ciphertexts still decrypt.",
  );
  const store = storeChooser();
  const parts = {
    store: formPart(),
    regionality: formPart(regionality),
    replicas: formPart(
      h(
        "div",
        {},
        replicas.element,
        h("p", { class: "hint" }, "Each replica starts with this key's alias, description, tags and policy."),
      ),
    ),
    placement: h("div", { role: "status" }),
    rotate: formPart(rotate),
  };
  const inStore = () => origin.value === "store";
  const multiRegion = () => !inStore() && regionality.value === "multi";
  const chosenReplicas = () => (parts.replicas.hidden ? [] : replicas.values());
  const place = () =>
    placement({ Origin: origin.value, MultiRegion: multiRegion() }, chosenReplicas(), partners);

  function update() {
    if (inStore() && !parts.store.hasChildNodes()) fill(parts.store, load(store.list));
    showPart(parts.store, inStore());
    showPart(parts.regionality, !inStore());
    // A key without material cannot be replicated yet.
    showPart(parts.replicas, multiRegion() && origin.value === "AWS_KMS" && others.length > 0);
    showPart(parts.rotate, symmetric && origin.value === "AWS_KMS");
    fill(parts.placement, place().notice);
    parts.placement.hidden = !parts.placement.hasChildNodes();
  }

  const dropped = h("div", { role: "status" });
  const rotates = () => !parts.rotate.hidden && rotate.input.checked;

  /** @param {string} KeySpec */
  function setSpec(KeySpec) {
    const rotated = rotates();
    symmetric = KeySpec === SYMMETRIC;
    const refused = [KeySpec.startsWith("ML_") && "EXTERNAL", !symmetric && "store"];
    const lost = refused.includes(origin.value) && (inStore() ? "be in a custom key store" : "be imported");
    if (lost) origin.value = "AWS_KMS";
    for (const radio of origin.querySelectorAll("input")) {
      radio.disabled = refused.includes(radio.value);
      radio.checked = radio.value === origin.value;
    }
    update();
    const text = lost
      ? `${KeySpec} keys cannot ${lost}, so the origin is now “Generate it”.`
      : rotated && !symmetric && `${KeySpec} keys cannot rotate, so automatic rotation is off.`;
    fill(dropped, text && notice("warning", "The key spec has changed a choice", h("p", {}, text)));
    dropped.hidden = !text;
  }

  replicas.element.addEventListener("change", update);
  update();
  return {
    setSpec,
    content: [dropped, origin, ...Object.values(parts)],
    validate() {
      if (inStore() && !store.values().Origin)
        throw new Error("Choose a connected key store, or another origin.");
    },
    /** @returns {{ Origin?: string, MultiRegion?: boolean, CustomKeyStoreId?: string, XksKeyId?: string }} */
    values: () =>
      inStore() ? store.values() : { Origin: origin.value, MultiRegion: multiRegion() || undefined },
    replicas: chosenReplicas,
    placement: place,
    rotate: rotates,
  };
}

export function labelsStep() {
  const alias = aliasInput();
  const description = textarea({ rows: 2, maxlength: 8192 });
  const tags = pairsEditor({
    legend: "Tags",
    keyLabel: "Tag key",
    valueLabel: "Tag value",
    addLabel: "Add tag",
  });
  return {
    content: [
      field("Alias", alias, { hint: ALIAS_HINT, optional: true }),
      field("Description", description, {
        hint: "Audit records contain it, so put no secrets in it.",
        optional: true,
      }),
      tags,
    ],
    validate: tags.pairs,
    alias: () => alias.value.trim(),
    values: () => ({
      Description: description.value || undefined,
      Tags: tags.pairs().length > 0 ? toTags(tags.pairs()) : undefined,
    }),
  };
}

export function permissionsStep() {
  /** @type {import("../principals.js").Principals} */
  const known = [];
  const administrators = principalPicker(
    "Key administrators",
    "They can manage the key and change its policy.",
    known,
  );
  const users = principalPicker("Key users", "They can use the key in cryptographic operations.", known);
  const mayDelete = checkbox("Allow key administrators to delete this key", { checked: true });
  return {
    content: [
      h(
        "p",
        {},
        "The account's IAM policies also give access to the key, so you can leave both lists empty.",
      ),
      loadPrincipals(known, () => {
        administrators.render();
        users.render();
      }),
      h("div", { class: "columns" }, administrators.element, users.element),
      mayDelete,
    ],
    values: () => ({
      administrators: administrators.values(),
      users: users.values(),
      mayDelete: mayDelete.input.checked,
    }),
  };
}
