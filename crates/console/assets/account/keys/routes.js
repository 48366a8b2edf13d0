// The addresses of the pages for key owners.

/** @import { Page, Route } from "../../shared/router.js" */
import { useStylesheet } from "../../shared/dom.js";

/**
 * Returns a route whose page is loaded together with the stylesheet of these pages.
 * @param {string} path
 * @param {() => Promise<Page>} importPage
 * @returns {Route}
 */
export function route(path, importPage) {
  const load = async () => {
    const [page] = await Promise.all([importPage(), useStylesheet(new URL("keys.css", import.meta.url))]);
    return page;
  };
  return { path, load };
}

export const routes = [
  route("/keys", async () => (await import("./list.js")).customerKeysPage),
  route("/service-keys", async () => (await import("./list.js")).serviceKeysPage),
  route("/keys/create", async () => (await import("./create/wizard.js")).wizardPage),
  route("/keys/:id/setup", async () => (await import("./create/setup.js")).setupPage),
  route("/keys/:id/application", async () => (await import("./application.js")).applicationPage),
  route("/keys/:id/import", async () => (await import("./import.js")).importPage),
  route("/keys/:id/delete", async () => (await import("./delete.js")).deletePage),
  route("/keys/:id/:tab?", async () => (await import("./key.js")).keyPage),
  route("/key-stores", async () => (await import("./stores.js")).storesPage),
  route("/key-stores/:id", async () => (await import("./stores.js")).storePage),
];
