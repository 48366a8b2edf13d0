// Starts the account console: reads its settings, signs the user in, and shows the pages.

import { infoDialog } from "../shared/dialog.js";
import { h } from "../shared/dom.js";
import { barePage, startShell } from "../shared/shell.js";
import { copyable, errorView, facts, menu, time } from "../shared/ui.js";
import { consoleUrl, loadConfig, regions } from "./config.js";
import { routes as keyRoutes, route } from "./keys/routes.js";
import { restoreSession, session, signOut, watchSession } from "./session.js";
import { showSignIn } from "./sign-in/page.js";
import { finishSingleSignOn } from "./sign-in/single-sign-on.js";
import { standInBanner } from "./stand-in.js";

/** @type {import("../shared/router.js").Route[]} */
const routes = [
  ...keyRoutes,
  { path: "/audit", load: async () => (await import("./audit/search.js")).searchPage },
  { path: "/denied", load: async () => (await import("./audit/denied.js")).deniedPage },
  route("/identities/:kind", async () => (await import("./identities/lists.js")).listPage),
  route("/identities/policies/:arn", async () => (await import("./identities/details.js")).policyPage),
  route("/identities/:kind/:name", async () => (await import("./identities/details.js")).identityPage),
];

/** @type {import("../shared/shell.js").NavigationGroup[]} */
const navigation = [
  {
    title: "Keys",
    links: [
      { label: "Customer managed keys", path: "/keys", icon: "key" },
      { label: "Service managed keys", path: "/service-keys", icon: "lock" },
      { label: "Custom key stores", path: "/key-stores", icon: "server" },
    ],
  },
  { title: "Audit", links: [{ label: "Event history", path: "/audit", icon: "activity" }] },
  {
    title: "Identities",
    links: [
      { label: "Users", path: "/identities/users", icon: "user" },
      { label: "Groups", path: "/identities/groups", icon: "users" },
      { label: "Roles", path: "/identities/roles", icon: "shield" },
      { label: "Policies", path: "/identities/policies", icon: "list" },
    ],
  },
];

/** Each region has its own console. Changing region keeps the section, because each region lists different keys. */
function regionMenu() {
  const { region: own } = session();
  const items = regions().map((region) => ({
    label: region === own ? `${region} (this region)` : region,
    action: () => {
      const section = document.querySelector(".sidebar [aria-current]")?.getAttribute("href") ?? "#/";
      if (region !== own) location.assign(consoleUrl(region, section) ?? "#/");
    },
  }));
  return menu([h("span", { class: "visually-hidden" }, "Region "), own], items, { icon: "globe" });
}

function showSession() {
  const { arn, account, expires } = session();
  return infoDialog(
    { title: "Session details" },
    facts([
      ["Account", copyable(account, "account ID")],
      ["Ends", time(expires)],
    ]),
    facts([["Signed in as", copyable(arn, "ARN")]]),
    h(
      "p",
      { class: "muted" },
      "Everything that you do here is recorded in the audit trail under this identity.",
    ),
  );
}

function accountMenu() {
  const items = [
    { label: "Session details", action: showSession },
    { label: "Sign out", action: signOut },
  ];
  return menu([h("span", { class: "visually-hidden" }, "Signed in as "), session().name], items, {
    icon: "user",
  });
}

async function start() {
  if (!isSecureContext) throw new Error("Browsers can sign requests only over HTTPS or on localhost.");
  await loadConfig();
  const problem = await finishSingleSignOn().catch((/** @type {unknown} */ error) => error);
  if (!(await restoreSession()) || problem) await showSignIn({ problem });
  watchSession(() => showSignIn({ isRenewal: true }));
  startShell({
    home: "/keys",
    navigation,
    routes,
    tools: [regionMenu(), accountMenu()],
    banner: standInBanner(),
  });
}

start().catch((error) => {
  barePage(h("h1", {}, "The console cannot start"), errorView(error, { retry: () => location.reload() }));
});
