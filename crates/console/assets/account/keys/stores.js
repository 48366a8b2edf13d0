// The list of custom key stores, and the page of one.

/** @import { CustomKeyStoresListEntry } from "../../../types/kms.js" */
/** @import { Page } from "../../shared/router.js" */
/** @import { Column } from "../../shared/table.js" */
import { h } from "../../shared/dom.js";
import { href, navigate, refresh } from "../../shared/router.js";
import { pagedTable } from "../../shared/table.js";
import { button, card, command, copyable, empty, facts, menu, notice, page, time } from "../../shared/ui.js";
import { awsCommand, kms } from "../api.js";
import { call, confirmChange, PAGE_ROWS } from "./calls.js";
import { labelOf } from "./model.js";
import { stateBadge } from "./parts.js";
import { createStore, editStore } from "./store-forms.js";

/** @type {Column<CustomKeyStoresListEntry>[]} */
const COLUMNS = [
  {
    label: "Name and ID",
    class: "wide",
    cell: ({ CustomKeyStoreId: id, CustomKeyStoreName: name }) =>
      h(
        "div",
        { class: "key-name" },
        h("a", { href: href(["key-stores", id]), class: "strong" }, name),
        h("div", { class: "mono muted small" }, id),
      ),
  },
  { label: "State", cell: (store) => stateBadge(store.ConnectionState) },
  { label: "Type", cell: (store) => labelOf(store.CustomKeyStoreType), class: "nowrap" },
  {
    label: "Cluster or proxy",
    cell: (store) => store.CloudHsmClusterId ?? store.XksProxyConfiguration?.UriEndpoint,
  },
  { label: "Created", cell: (store) => time(store.CreationDate, { relative: true }), class: "nowrap" },
];

/** @type {Page} */
export function storesPage({ signal }) {
  const stores = pagedTable({
    label: "Custom key stores",
    columns: COLUMNS,
    empty: empty({
      icon: "server",
      title: "No custom key stores",
      text: "An operator must add your HSMs or your key manager to the nodes' configuration before you can create one.",
    }),
    fetchPage: async (Marker) => {
      const listed = await kms("DescribeCustomKeyStores", { Limit: PAGE_ROWS, Marker }, { signal });
      return { rows: listed.CustomKeyStores, next: listed.NextMarker };
    },
  });
  return page(
    {
      title: "Custom key stores",
      subtitle: "Key stores keep key material in your own HSMs or key manager.",
      actions: [
        button("Refresh", () => stores.reload(), { icon: "refresh" }),
        button("Create key store", createStore, { kind: "primary", icon: "plus" }),
      ],
    },
    card({ flush: true }, stores),
    command(awsCommand("DescribeCustomKeyStores", {})),
  );
}

/** @param {CustomKeyStoresListEntry} store */
async function connect({ CustomKeyStoreId, CloudHsmClusterId }) {
  const started = await confirmChange(
    { title: "Connect key store", submit: "Connect", done: "The key store is connecting." },
    () => [call("ConnectCustomKeyStore", { CustomKeyStoreId })],
    h("p", {}, "Its keys can be used once it is connected. Refresh the page to see the result."),
    CloudHsmClusterId &&
      h(
        "p",
        {},
        "If the region was restored, connecting puts the backup's keys back into the HSMs, even those deleted since.",
      ),
  );
  if (started) refresh();
}

/** @param {CustomKeyStoresListEntry} store */
async function disconnect({ CustomKeyStoreId }) {
  const disconnected = await confirmChange(
    {
      title: "Disconnect key store",
      submit: "Disconnect",
      done: "The key store is disconnected.",
      danger: true,
    },
    () => [call("DisconnectCustomKeyStore", { CustomKeyStoreId })],
    h("p", {}, "All keys in this key store are unusable until you connect it again."),
  );
  if (disconnected) refresh();
}

/** @param {CustomKeyStoresListEntry} store */
async function remove({ CustomKeyStoreId }) {
  const options = {
    title: "Delete key store",
    submit: "Delete key store",
    done: "The key store was deleted.",
  };
  const deleted = await confirmChange(
    { ...options, danger: true, typeToConfirm: "delete" },
    () => [call("DeleteCustomKeyStore", { CustomKeyStoreId })],
    h(
      "p",
      {},
      "Only a disconnected key store without keys can be deleted. Your HSMs or key manager are not affected.",
    ),
  );
  if (deleted) navigate(href(["key-stores"]));
}

/** @type {Page} */
export async function storePage({ params, signal }) {
  const input = { CustomKeyStoreId: params.id };
  const [store] = (await kms("DescribeCustomKeyStores", input, { signal })).CustomKeyStores;
  if (!store) throw new Error(`There is no custom key store ${params.id}.`);
  const { ConnectionState: state, XksProxyConfiguration: proxy } = store;
  return page(
    {
      title: store.CustomKeyStoreName,
      crumbs: [["Custom key stores", href(["key-stores"])]],
      badges: stateBadge(state),
      actions: [
        button("Refresh", refresh, { icon: "refresh" }),
        menu("Key store actions", [
          { label: "Edit", action: () => editStore(store) },
          { label: "Delete", action: () => remove(store), danger: true },
        ]),
        state === "DISCONNECTED"
          ? button("Connect", () => connect(store), { kind: "primary" })
          : button("Disconnect", () => disconnect(store)),
      ],
    },
    state === "FAILED" &&
      notice(
        "danger",
        `Connecting failed with ${store.ConnectionErrorCode}`,
        h(
          "p",
          {},
          "Disconnect the key store, correct the cause, and connect it again. An operator sees more with kmsctl key-stores status.",
        ),
      ),
    card(
      { title: "General configuration" },
      facts([
        ["Key store ID", copyable(store.CustomKeyStoreId, "key store ID")],
        ["Type", labelOf(store.CustomKeyStoreType)],
        ["Created", time(store.CreationDate)],
        store.CloudHsmClusterId !== undefined && ["HSM cluster ID", store.CloudHsmClusterId],
        proxy !== undefined && ["Proxy URI endpoint", proxy.UriEndpoint],
        proxy !== undefined && ["Proxy URI path", proxy.UriPath],
        proxy !== undefined && ["Access key ID", proxy.AccessKeyId],
      ]),
    ),
    command(awsCommand("DescribeCustomKeyStores", input)),
  );
}
