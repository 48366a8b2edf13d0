// The frame around every page: the header, the navigation and the theme.

/** @import { Child } from "./dom.js" */
/** @import { IconName } from "./icons.js" */
/** @import { Route } from "./router.js" */
import { fill, h } from "./dom.js";
import { icon } from "./icons.js";
import { startRouter } from "./router.js";

/** @typedef {{ title?: string, links: { label: string, path: string, icon: IconName }[] }} NavigationGroup */

const THEME_KEY = "concord-theme";

// Browsers can deny access to storage. The theme then follows the system's.
try {
  document.documentElement.dataset.theme = localStorage.getItem(THEME_KEY) ?? "";
} catch {}

function toggleTheme() {
  const { dataset } = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const chosen = (dataset.theme || system) === "dark" ? "light" : "dark";
  dataset.theme = chosen === system ? "" : chosen;
  localStorage.setItem(THEME_KEY, dataset.theme);
}

/** The product's logo and name. */
export function brand() {
  const src = new URL("logo.svg", import.meta.url).href;
  return [
    h("img", { src, alt: "", width: 28, height: 28 }),
    h("span", { class: "brand-name" }, "Concord KMS"),
  ];
}

/**
 * Replaces the document's contents with the frame, and starts showing pages in it.
 * @param {object} options
 * @param {string} [options.product] A label beside the name.
 * @param {string} options.home The path of the start page.
 * @param {NavigationGroup[]} options.navigation
 * @param {Child} [options.tools] Controls at the end of the header.
 * @param {Child} [options.banner] Shown above every page.
 * @param {Route[]} options.routes
 */
export function startShell({ product, home, navigation, tools, banner, routes }) {
  const outlet = h("main", { tabindex: -1 });
  const sidebar = h(
    "nav",
    { class: "sidebar", id: "navigation", "aria-label": "Main" },
    navigation.map(group),
  );
  const toggle = h(
    "button",
    { class: "button icon-only sidebar-toggle", "aria-label": "Navigation", "aria-controls": "navigation" },
    icon("menu"),
  );
  const showSidebar = (/** @type {boolean} */ isOpen) => {
    toggle.ariaExpanded = String(sidebar.classList.toggle("open", isOpen));
  };
  toggle.addEventListener("click", () => showSidebar(toggle.ariaExpanded !== "true"));
  sidebar.addEventListener("click", () => showSidebar(false));
  const header = h(
    "header",
    { class: "topbar" },
    h("button", { class: "button skip", onclick: () => outlet.focus() }, "Skip to content"),
    toggle,
    h("a", { class: "brand", href: `#${home}`, "aria-label": "Concord KMS" }, brand()),
    product && h("span", { class: "product" }, product),
    h(
      "div",
      { class: "topbar-tools" },
      tools,
      h(
        "button",
        {
          class: "button icon-only",
          "aria-label": "Switch theme",
          title: "Switch theme",
          onclick: toggleTheme,
        },
        icon("moon"),
      ),
    ),
  );
  fill(
    document.body,
    header,
    h("div", { class: "layout" }, sidebar, h("div", { class: "content" }, banner, outlet)),
  );
  const onNavigate = (/** @type {string} */ path) => {
    showSidebar(false);
    for (const link of sidebar.querySelectorAll("a")) {
      link.ariaCurrent = `#${path}/`.startsWith(`${link.hash}/`) ? "page" : null;
    }
  };
  startRouter({ outlet, routes, home, onNavigate });
}

/** @param {NavigationGroup} group */
function group({ title, links }) {
  const items = links.map((link) =>
    h("li", {}, h("a", { href: `#${link.path}` }, icon(link.icon), link.label)),
  );
  return [title && h("p", { class: "sidebar-title" }, title), h("ul", { "aria-label": title }, items)];
}

/**
 * Returns a centred card under the product's name.
 * @param {...Child} children
 */
export function centredCard(...children) {
  return [h("div", { class: "brand" }, brand()), h("div", { class: "card stack" }, children)];
}

/**
 * Replaces the document's contents with one card, without navigation. `children` should include an `h1`.
 * @param {...Child} children
 */
export function barePage(...children) {
  const main = h("main", { class: "bare" }, centredCard(children));
  fill(document.body, main);
  return main;
}
