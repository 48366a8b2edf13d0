// Accounts and their access keys. Only an identity's home region can change it.

/** @import { AccessKey, Account, Identity, Region } from "../../types/operator.js" */
/** @import { Page } from "../shared/router.js" */
/** @import { Column } from "../shared/table.js" */
import { h } from "../shared/dom.js";
import { ApiError } from "../shared/errors.js";
import { field, input, select } from "../shared/forms.js";
import { href, navigate, replaceAddress } from "../shared/router.js";
import { pagedTable } from "../shared/table.js";
import { badge, button, card, command, empty, page, tabs, time, toast } from "../shared/ui.js";
import { kmsctl, read } from "./api.js";
import { blockDialog } from "./blocks.js";
import { change, readOnlyNotice } from "./change.js";
import { withCode } from "./parts/problems.js";
import { bestNode, regionToAsk, servingRegions } from "./parts/regions.js";
import { isOperator } from "./role.js";
import { completeStatus } from "./status.js";

/** @type {Page} */
export async function accountsPage({ params, query }) {
  const status = await completeStatus();
  const region = regionToAsk(status, query.get("region"));
  const account = query.get("account") ?? "";
  let tab = params.tab;
  const address = (/** @type {Record<string, string>} */ changes) =>
    href(tab ? ["accounts", tab] : ["accounts"], { region: region.Region, account, ...changes });
  const names = servingRegions(status).map((serving) => serving.Region);
  const picker = select(names.sort(), {
    value: region.Region,
    onchange: () => navigate(address({ region: picker.value })),
  });
  const onSelect = (/** @type {string} */ id) => {
    tab = id;
    replaceAddress(address({}));
  };
  const filter = (/** @type {string} */ id) => navigate(address({ account: id }));
  return page(
    {
      title: "Accounts",
      subtitle:
        "Disabling applies to all regions. A block applies to one, even while the home region is down.",
      actions: h("div", { class: "inline-field" }, field("As seen in", picker)),
    },
    readOnlyNotice(),
    tabs({
      label: "Accounts and access keys",
      selected: tab,
      onSelect,
      tabs: [
        { id: "list", label: "Accounts", render: () => accountsCard(region) },
        { id: "access-keys", label: "Access keys", render: () => accessKeysCard(region, account, filter) },
      ],
    }),
  );
}

/** @type {Column<Identity>[]} */
const IDENTITY_COLUMNS = [
  {
    label: "Status",
    cell: ({ Status }) =>
      badge(Status, Status === "Active" ? "ok" : Status === "Deleted" ? "neutral" : "warning"),
  },
  {
    label: "Home region",
    cell: ({ HomeRegion, UnacknowledgedBy }) => [
      h("div", { class: "nowrap" }, HomeRegion),
      UnacknowledgedBy.map(({ Region, Refusal }) =>
        h(
          "div",
          { class: "small muted" },
          Refusal ? `Refused by ${Region}: ${Refusal}` : `Not yet in ${Region}`,
        ),
      ),
    ],
  },
  { label: "Created", class: "nowrap", cell: (identity) => time(identity.CreationDate, { relative: true }) },
];

/**
 * The buttons that enable, disable or block an identity.
 * @param {Identity} identity
 * @param {string} id
 * @param {(home: Region, enabled: boolean) => Promise<unknown>} setStatus
 * @param {() => Promise<void>} reload
 */
function actions({ Status, HomeRegion }, id, setStatus, reload) {
  if (Status === "Deleted") return undefined;
  const enables = Status !== "Active";
  const toggle = async () => {
    const home = servingRegions(await completeStatus()).find((region) => region.Region === HomeRegion);
    if (!home) {
      const text = `Only ${HomeRegion} can change ${id}. To stop its requests now, block it in the other regions.`;
      throw new ApiError("HomeRegionUnavailable", text);
    }
    await setStatus(home, enables);
    toast(`${id} is ${enables ? "enabled" : "disabled"} in ${HomeRegion}, and the other regions follow.`);
    await reload();
  };
  const target = () => h("span", { class: "visually-hidden" }, ` ${id}`);
  return h(
    "div",
    { class: "row end buttons" },
    button([enables ? "Enable" : "Disable", target()], toggle, { small: true }),
    button(["Block", target()], () => blockDialog(id), { small: true }),
  );
}

/** @param {Region} region */
function accountsCard(region) {
  const accountActions = (/** @type {Account} */ account) => {
    const { AccountId } = account;
    /** @type {(home: Region, Enabled: boolean) => Promise<unknown>} */
    const setStatus = (home, Enabled) =>
      change(
        home,
        "SetAccountStatus",
        { AccountId, Enabled },
        kmsctl(home, "accounts", Enabled ? "enable" : "disable", AccountId),
      );
    return actions(account, AccountId, setStatus, () => list.reload());
  };
  const keysOf = (/** @type {string} */ account) =>
    href(["accounts", "access-keys"], { region: region.Region, account });
  const partners = bestNode(region)?.Health?.ProtectedAccounts ?? {};
  /** @type {Column<Account>[]} */
  const columns = [
    {
      label: "Account",
      cell: ({ AccountId }) => h("a", { class: "mono", href: keysOf(AccountId) }, AccountId),
    },
    { label: "Name", class: "wide", cell: (account) => account.Name },
    {
      label: "Keys copied to",
      class: "nowrap",
      cell: ({ AccountId, Unprotected }) =>
        (partners[AccountId] ?? (Unprotected ? "" : partners["*"]))?.replaceAll(",", ", ") || "Not protected",
    },
    ...IDENTITY_COLUMNS,
    ...(isOperator() ? [{ label: "Actions", class: "actions", cell: accountActions }] : []),
  ];
  const list = pagedTable({
    label: "Accounts",
    columns,
    empty: empty({
      icon: "users",
      title: "There are no accounts",
      text: withCode("Create one with `kmsctl accounts create`."),
    }),
    fetchPage: async (Marker) => {
      const { Accounts, NextMarker } = await read(region, "Accounts", { Marker });
      return { rows: Accounts, next: NextMarker };
    },
  });
  return card(
    { flush: true },
    list,
    h("div", { class: "card-footer" }, command(kmsctl(region, "accounts", "list"))),
  );
}

/**
 * @param {Region} region
 * @param {string} account The id of the only account to show, or empty.
 * @param {(account: string) => void} onFilter
 */
function accessKeysCard(region, account, onFilter) {
  const keyActions = (/** @type {AccessKey} */ key) => {
    const { AccessKeyId } = key;
    /** @type {(home: Region, Enabled: boolean) => Promise<unknown>} */
    const setStatus = (home, Enabled) =>
      change(
        home,
        "SetAccessKeyStatus",
        { AccessKeyId, Enabled },
        kmsctl(home, "access-keys", Enabled ? "enable" : "disable", AccessKeyId),
      );
    return actions(key, AccessKeyId, setStatus, () => list.reload());
  };
  /** @type {Column<AccessKey>[]} */
  const columns = [
    { label: "Access key", cell: (key) => h("span", { class: "mono" }, key.AccessKeyId) },
    {
      label: "User",
      class: "wide",
      cell: (key) => [
        h("div", { title: key.Principal }, key.Principal.split("/").at(-1)),
        h("div", { class: "small muted" }, `Account ${key.Principal.split(":")[4]}`),
      ],
    },
    ...IDENTITY_COLUMNS,
    ...(isOperator() ? [{ label: "Actions", class: "actions", cell: keyActions }] : []),
  ];
  const list = pagedTable({
    label: "Access keys",
    columns,
    empty: empty({
      icon: "key",
      title: account ? `Account ${account} has no access keys` : "There are no access keys",
    }),
    fetchPage: async (Marker) => {
      const { AccessKeys, NextMarker } = await read(region, "AccessKeys", {
        AccountId: account || undefined,
        Marker,
      });
      return { rows: AccessKeys, next: NextMarker };
    },
  });
  const id = input({
    value: account,
    pattern: "\\d{12}",
    title: "12 digits",
    placeholder: "All accounts",
    inputmode: "numeric",
  });
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    onFilter(id.value);
  };
  const description =
    "Sessions that were started with an access key stay valid for up to 36 hours after you disable it. Block it to end them.";
  return card(
    { description, flush: true },
    h(
      "form",
      { class: "toolbar", onsubmit },
      field("Account ID", id),
      h("button", { class: "button" }, "Filter"),
    ),
    list,
    h(
      "div",
      { class: "card-footer" },
      command(kmsctl(region, "access-keys", "list", ...(account ? ["--account", account] : []))),
    ),
  );
}
