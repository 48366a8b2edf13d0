// Shows the page that the address's fragment names, such as `#/keys/ID/policy?x=1`.

/** @import { Child } from "./dom.js" */
import { fill, refill } from "./dom.js";
import { card, empty, errorView, linkButton, loading, page } from "./ui.js";

/**
 * @typedef {object} Context
 * @property {Record<string, string>} params The decoded `:name` segments of the route's path.
 * @property {URLSearchParams} query
 * @property {AbortSignal} signal Aborted when the user leaves the page.
 *
 * @typedef {(context: Context) => Child | Promise<Child>} Page
 *
 * @typedef {object} Route
 * @property {string} path A pattern such as `/keys/:id/:tab?`.
 * @property {() => Promise<Page>} load
 */

/** @type {(isRefresh: boolean) => Promise<void>} */
let render = async () => {};

/** The address of the current page. After a navigation, `location` is ahead of it until the `hashchange` event. */
let shown = location.hash;

/**
 * Returns the address of a page. Empty query values are omitted.
 * @param {string[]} segments
 * @param {Record<string, string | undefined>} query
 */
export function href(segments, query = {}) {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) if (value) search.set(name, value);
  return `#/${segments.map(encodeURIComponent).join("/")}${search.size > 0 ? `?${search}` : ""}`;
}

/** @param {string} address */
export function navigate(address) {
  if (location.hash === address) void refresh();
  else location.hash = address;
}

/**
 * Changes the address without showing another page or adding to the history. A navigation that has begun takes
 * precedence.
 * @param {string} address
 */
export function replaceAddress(address) {
  if (location.hash !== shown) return;
  history.replaceState(null, "", address);
  shown = location.hash;
}

/** Builds the current page again. The old one stays visible until the new one is ready. */
export function refresh() {
  return render(true);
}

/**
 * Shows pages in `outlet`, now and whenever the address changes.
 * @param {object} options
 * @param {HTMLElement} options.outlet
 * @param {Route[]} options.routes The first that matches is used.
 * @param {string} options.home The path to show for an empty address.
 * @param {(path: string) => void} options.onNavigate
 */
export function startRouter({ outlet, routes, home, onNavigate }) {
  let current = new AbortController();
  render = async (isRefresh) => {
    shown = location.hash;
    if (!location.hash.startsWith("#/") || location.hash === "#/") replaceAddress(`#${home}`);
    const [path = "", ...search] = location.hash.slice(1).split("?");
    current.abort();
    current = new AbortController();
    const { signal } = current;
    outlet.ariaBusy = "true";
    if (!isRefresh) {
      for (const dialog of document.querySelectorAll("dialog")) if (dialog.matches(".dialog")) dialog.close();
      onNavigate(path);
      fill(outlet, loading());
      scrollTo(0, 0);
    }
    const content = await build(routes, path, { query: new URLSearchParams(search.join("?")), signal });
    if (signal.aborted) return;
    refill(outlet, content);
    outlet.ariaBusy = null;
    const heading = outlet.querySelector("h1");
    document.title = `${heading?.textContent} · Concord KMS`;
    if (!isRefresh) heading?.focus({ preventScroll: true });
  };
  addEventListener("hashchange", () => render(false));
  void render(false);
}

/**
 * @param {Route[]} routes
 * @param {string} path
 * @param {Omit<Context, "params">} context
 * @returns {Promise<Child>}
 */
async function build(routes, path, context) {
  try {
    for (const route of routes) {
      const params = match(route.path, path);
      if (!params) continue;
      const show = await route.load().catch(() => unreachablePage);
      return await show({ ...context, params });
    }
  } catch (error) {
    return page({ title: "This page could not be loaded" }, errorView(error, { retry: refresh }));
  }
  const action = linkButton("Go to the start page", "#/");
  return page({ title: "Page not found" }, card({}, empty({ title: "No page has this address", action })));
}

/** Browsers remember that a module failed to load, so only a reload can fetch it again. @type {Page} */
function unreachablePage() {
  const error = new Error("The page's files could not be fetched. The server may be down or restarting.");
  return page(
    { title: "This page could not be loaded" },
    errorView(error, { retry: () => location.reload() }),
  );
}

/**
 * Returns the parameters of `path` if it matches `pattern`.
 * @param {string} pattern
 * @param {string} path
 */
function match(pattern, path) {
  const wanted = pattern.split("/");
  const given = path.replace(/\/$/, "").split("/");
  if (given.length > wanted.length) return undefined;
  /** @type {Record<string, string>} */
  const params = {};
  for (const [index, part] of wanted.entries()) {
    const segment = given[index];
    if (!part.startsWith(":")) {
      if (part !== segment) return undefined;
    } else if (segment) params[part.replace(/[:?]/g, "")] = decodeURIComponent(segment);
    else if (!part.endsWith("?")) return undefined;
  }
  return params;
}
