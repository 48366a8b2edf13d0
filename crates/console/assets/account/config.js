// The node's public settings, from `[console]` in kmsd.toml.

import { noteServerTime } from "./clock.js";

/**
 * @typedef {{ name: string | null, issuer: string, clientId: string, roles: string[], scopes: string[] }} Provider
 * @typedef {{ region: string, otherRegions: Record<string, string>, singleSignOn: Provider | null,
 *   standIn?: string }} Config `standIn` is the region that responds in place of `region`.
 */

/** @type {Config} */
export let config;

export async function loadConfig() {
  const response = await fetch("config.json");
  if (!response.ok) throw new Error(`The server responded with status ${response.status}.`);
  noteServerTime(response);
  config = await response.json();
}

/** Returns this region, and then the others that have a console. */
export function regions() {
  return [config.region, ...Object.keys(config.otherRegions)];
}

/**
 * Returns the address of a page in a region's console, if that region has one.
 * @param {string} region
 * @param {string} href
 */
export function consoleUrl(region, href) {
  if (region === config.region) return href;
  return Object.hasOwn(config.otherRegions, region)
    ? `${config.otherRegions[region]}/console/${href}`
    : undefined;
}
