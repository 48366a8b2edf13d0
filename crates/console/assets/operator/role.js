// What the role in the user's certificate allows. The nodes enforce it, and the pages only hide the rest.

import { settings } from "./api.js";

export function isOperator() {
  return settings.Role === "operator";
}

export function mayAudit() {
  return settings.Role !== "viewer";
}

/**
 * Whether the role may use a page.
 * @param {string} path
 */
export function mayOpen(path) {
  if (path === "/inventory") return mayAudit();
  if (/^\/(failover|failback)/.test(path)) return isOperator();
  return settings.Role !== "viewer" || !/^\/(access|audit|readiness|verification)/.test(path);
}
