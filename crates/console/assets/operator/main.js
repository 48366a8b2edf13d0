// Starts the operator console: signs in with the code in the address, and shows the frame.

/** @import { Route } from "../shared/router.js" */
/** @import { NavigationGroup } from "../shared/shell.js" */
import { h } from "../shared/dom.js";
import { ApiError, messageOf } from "../shared/errors.js";
import { select } from "../shared/forms.js";
import { refresh, replaceAddress } from "../shared/router.js";
import { barePage, startShell } from "../shared/shell.js";
import { badge, notice, page } from "../shared/ui.js";
import { settings, signIn } from "./api.js";
import { failingBanner } from "./parts/banner.js";
import { live } from "./parts/live.js";
import { verdictOf } from "./parts/regions.js";
import { isOperator, mayOpen } from "./role.js";
import { clusters, connectionError, selectCluster, selectedCluster, startPolling } from "./status.js";

/** @type {Route[]} */
const ROUTES = [
  { path: "/overview", load: async () => (await import("./overview.js")).overviewPage },
  { path: "/nodes", load: async () => (await import("./nodes.js")).nodesPage },
  { path: "/replication", load: async () => (await import("./replication.js")).replicationPage },
  { path: "/backups", load: async () => (await import("./backups.js")).backupsPage },
  { path: "/accounts/:tab?", load: async () => (await import("./accounts.js")).accountsPage },
  { path: "/audit-leak", load: async () => (await import("./leak.js")).leakPage },
  { path: "/blocks", load: async () => (await import("./blocks.js")).blocksPage },
  { path: "/access", load: async () => (await import("./key-access.js")).keyAccessPage },
  { path: "/kmip", load: async () => (await import("./kmip.js")).kmipPage },
  { path: "/audit", load: async () => (await import("./audit.js")).auditPage },
  { path: "/verification", load: async () => (await import("./verification.js")).verificationPage },
  { path: "/inventory", load: async () => (await import("./inventory.js")).inventoryPage },
  { path: "/readiness", load: async () => (await import("./readiness.js")).readinessPage },
  { path: "/failover", load: async () => (await import("./failover.js")).failoverPage },
  { path: "/failover/result", load: async () => (await import("./failover/result.js")).resultPage },
  { path: "/failback", load: async () => (await import("./failback.js")).failbackPage },
];

/** @type {NavigationGroup[]} */
const NAVIGATION = [
  {
    title: "Cluster",
    links: [
      { label: "Overview", path: "/overview", icon: "activity" },
      { label: "Nodes", path: "/nodes", icon: "server" },
      { label: "Replication", path: "/replication", icon: "globe" },
      { label: "Backups and seals", path: "/backups", icon: "archive" },
    ],
  },
  {
    title: "Access",
    links: [
      { label: "Accounts", path: "/accounts", icon: "users" },
      { label: "Leaked key", path: "/audit-leak", icon: "warning" },
      { label: "Blocks", path: "/blocks", icon: "lock" },
      { label: "Key access", path: "/access", icon: "shield" },
      { label: "KMIP objects", path: "/kmip", icon: "key" },
    ],
  },
  {
    title: "Audit",
    links: [
      { label: "Search", path: "/audit", icon: "search" },
      { label: "Verification", path: "/verification", icon: "shield" },
      { label: "Key inventory", path: "/inventory", icon: "list" },
    ],
  },
  {
    title: "Lost region",
    links: [
      { label: "Readiness", path: "/readiness", icon: "check" },
      { label: "Failover", path: "/failover", icon: "warning" },
      { label: "Failback", path: "/failback", icon: "refresh" },
    ],
  },
];

function deniedPage() {
  const text = h("p", {}, "This page makes calls that the role does not allow.");
  return page(
    { title: "Not available" },
    notice("info", `Your certificate has the role ${settings.Role}`, text),
  );
}

/** The header's controls: the cluster, whether changes are possible, and the cluster's health. */
function tools() {
  const view = live(new AbortController().signal, (status) => {
    const all = clusters();
    const onchange = (/** @type {{ target: HTMLSelectElement }} */ event) => {
      selectCluster(event.target.value);
      void refresh();
    };
    const options = all.map(({ name, isFailing }) => [name, isFailing ? `${name} (failing)` : name]);
    const verdict = verdictOf(status);
    return [
      all.length > 1 && select(options, { "aria-label": "Cluster", value: selectedCluster(), onchange }),
      isOperator()
        ? !settings.CanConfirm && badge("Read-only", "neutral")
        : badge(`Read-only ${settings.Role}`, "neutral"),
      h(
        "a",
        { href: "#/overview", class: "health" },
        connectionError() ? badge("Disconnected", "danger") : badge(verdict.label, verdict.tone),
      ),
    ];
  });
  view.className = "row header-status";
  return view;
}

/** @param {unknown} error */
function showSignedOut(error) {
  const code = error instanceof ApiError ? error.code : "";
  const titles = new Map([
    ["InvalidCode", "This link no longer works"],
    ["NotSignedIn", "Open a link from your terminal"],
  ]);
  const title = titles.get(code) ?? "The console is not available";
  document.title = `${title} · Concord KMS`;
  barePage(
    h("h1", {}, title),
    h(
      "p",
      { class: "muted" },
      titles.has(code) ? "Each link works once, within a minute." : messageOf(error),
    ),
    h(
      "p",
      {},
      "Press Enter in the terminal that runs ",
      h("code", {}, "kmsctl console"),
      " to get a new link.",
    ),
  );
}

function codeInAddress() {
  return new URLSearchParams(location.hash.slice(1)).get("code");
}

// A new link that is opened in this tab changes only the fragment.
addEventListener("hashchange", (event) => {
  if (codeInAddress() === null) return;
  event.stopImmediatePropagation();
  location.reload();
});

try {
  const code = codeInAddress();
  if (code !== null) replaceAddress("#/overview");
  await signIn(code);
  startPolling(showSignedOut);
  startShell({
    product: "Operator console",
    home: "/overview",
    navigation: NAVIGATION.map((group) => ({
      ...group,
      links: group.links.filter(({ path }) => mayOpen(path)),
    })).filter(({ links }) => links.length > 0),
    tools: tools(),
    banner: failingBanner(),
    routes: ROUTES.map((route) => (mayOpen(route.path) ? route : { ...route, load: async () => deniedPage })),
  });
} catch (error) {
  showSignedOut(error);
}
