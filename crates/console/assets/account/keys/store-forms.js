// The dialogs that create and edit custom key stores.

/** @import { CustomKeyStoresListEntry } from "../../../types/kms.js" */
/** @import { Send } from "./calls.js" */
import { h } from "../../shared/dom.js";
import { choices, field, input, textarea } from "../../shared/forms.js";
import { href, navigate, refresh } from "../../shared/router.js";
import { toast } from "../../shared/ui.js";
import { call, changeDialog, commandsOf } from "./calls.js";
import { formPart, showPart } from "./parts.js";

/**
 * Returns the controls for a key store's settings. Editing leaves the secrets empty and optional.
 * @param {CustomKeyStoresListEntry} [store]
 */
function settings(store) {
  const proxy = store?.XksProxyConfiguration;
  /** @param {string} [value] */
  const text = (value = "") => input({ value, required: true });
  // A password field would make the browser offer to store the secret.
  const secret = () => input({ class: "concealed", required: !store });
  const controls = {
    name: text(store?.CustomKeyStoreName),
    cluster: text(store?.CloudHsmClusterId),
    anchor: textarea({ class: "mono", rows: 4, required: true }),
    password: secret(),
    endpoint: text(proxy?.UriEndpoint),
    path: text(proxy?.UriPath),
    accessKey: text(proxy?.AccessKeyId),
    secretKey: secret(),
  };
  const hint = store && "Leave it empty to keep the current one.";
  return {
    ...controls,
    hsm: formPart(
      field("HSM cluster ID", controls.cluster, {
        hint: "An entry of [[hsm_clusters]] in the nodes' configuration.",
      }),
      !store &&
        field("Trust anchor certificate", controls.anchor, { hint: "The cluster's certificate, in PEM." }),
      field("Password of the HSMs' user", controls.password, { hint }),
    ),
    external: formPart(
      field("Proxy URI endpoint", controls.endpoint, {
        hint: "https:// and a host that [[xks_endpoints]] in the nodes' configuration permits.",
      }),
      field("Proxy URI path", controls.path, { hint: "It ends with /kms/xks/v1." }),
      h(
        "div",
        { class: "columns" },
        field("Access key ID", controls.accessKey),
        field("Secret access key", controls.secretKey, { hint }),
      ),
    ),
  };
}

export async function createStore() {
  const form = settings();
  const update = () => {
    showPart(form.hsm, type.value === "AWS_CLOUDHSM");
    showPart(form.external, type.value !== "AWS_CLOUDHSM");
  };
  const type = choices(
    "Type",
    [
      { value: "AWS_CLOUDHSM", label: "HSM key store", hint: "Your HSMs hold and use the keys." },
      {
        value: "EXTERNAL_KEY_STORE",
        label: "External key store",
        hint: "Your key manager holds them, behind an XKS proxy.",
      },
    ],
    { value: "AWS_CLOUDHSM", onchange: update },
  );
  update();
  /** @param {string} TrustAnchorCertificate */
  const create = (TrustAnchorCertificate) =>
    call("CreateCustomKeyStore", {
      CustomKeyStoreName: form.name.value,
      CustomKeyStoreType: type.value,
      ...(type.value === "AWS_CLOUDHSM"
        ? {
            CloudHsmClusterId: form.cluster.value.trim(),
            TrustAnchorCertificate,
            KeyStorePassword: form.password.value,
          }
        : {
            XksProxyConnectivity: "PUBLIC_ENDPOINT",
            XksProxyUriEndpoint: form.endpoint.value.trim(),
            XksProxyUriPath: form.path.value.trim(),
            XksProxyAuthenticationCredential: {
              AccessKeyId: form.accessKey.value.trim(),
              RawSecretAccessKey: form.secretKey.value,
            },
          }),
    });
  let id = "";
  /** @param {Send} send */
  const onSubmit = async (send) => {
    id = (await send(create(form.anchor.value))).CustomKeyStoreId;
  };
  const created = await changeDialog(
    { title: "Create custom key store", submit: "Create key store", wide: true, onSubmit },
    type,
    field("Name", form.name),
    form.hsm,
    form.external,
    commandsOf(() => [create("file://trust-anchor.pem")]),
  );
  if (!created) return;
  toast("The key store was created. Connect it to use it.");
  navigate(href(["key-stores", id]));
}

/** @param {CustomKeyStoresListEntry} store */
export async function editStore(store) {
  const form = settings(store);
  const proxy = store.XksProxyConfiguration;
  // Some settings are rejected while the store is connected, even if they keep their value.
  /** @type {(control: HTMLInputElement, old?: string) => string | undefined} */
  const changed = ({ value }, old = "") => (value === old ? undefined : value.trim());
  const update = () =>
    call("UpdateCustomKeyStore", {
      CustomKeyStoreId: store.CustomKeyStoreId,
      NewCustomKeyStoreName: changed(form.name, store.CustomKeyStoreName),
      CloudHsmClusterId: changed(form.cluster, store.CloudHsmClusterId),
      KeyStorePassword: form.password.value || undefined,
      XksProxyUriEndpoint: changed(form.endpoint, proxy?.UriEndpoint),
      XksProxyUriPath: changed(form.path, proxy?.UriPath),
      XksProxyAuthenticationCredential: form.secretKey.value
        ? { AccessKeyId: form.accessKey.value.trim(), RawSecretAccessKey: form.secretKey.value }
        : undefined,
    });
  /** @param {Send} send */
  const onSubmit = async (send) => {
    if (changed(form.accessKey, proxy?.AccessKeyId) && !form.secretKey.value) {
      throw new Error("Enter the secret of the new access key.");
    }
    await send(update());
  };
  const saved = await changeDialog(
    { title: "Edit custom key store", submit: "Save", wide: true, onSubmit },
    h(
      "p",
      {},
      `Disconnect the key store before you change its ${proxy ? "endpoint" : "cluster or password"}.`,
    ),
    field("Name", form.name),
    proxy ? form.external : form.hsm,
    commandsOf(() => [update()]),
  );
  if (!saved) return;
  toast("The key store was saved.");
  refresh();
}
