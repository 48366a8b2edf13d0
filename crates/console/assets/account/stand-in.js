// Follows whether a stand-in responds at this console's address. A load balancer can switch at any time.

/** @import { ApiError } from "../shared/errors.js" */
import { fill, h } from "../shared/dom.js";
import { notice } from "../shared/ui.js";
import { config, regions } from "./config.js";

const CHECK_INTERVAL_MS = 5000;
const CHECK_MS_MAX = 3000;

const banner = h("section", { class: "shell-banner", "aria-label": "Stand-in", "aria-live": "polite" });

/** Returns an element that explains the stand-in while there is one, and is otherwise empty. */
export function standInBanner() {
  render();
  setInterval(() => config.standIn && checkStandIn(), CHECK_INTERVAL_MS);
  return banner;
}

/** Updates `config.standIn`. The request leaves no audit record. */
export async function checkStandIn() {
  if (regions().length === 1) return;
  try {
    const response = await fetch("config.json", { signal: AbortSignal.timeout(CHECK_MS_MAX) });
    const { standIn } = await response.json();
    if (standIn === config.standIn) return;

    config.standIn = standIn;
    render();
  } catch {
    // No region responds, which the page's own calls report.
  }
}

/**
 * Rewords the error of a read that a stand-in cannot serve. The error of a change stays, because it says how
 * else to revoke access.
 * @param {ApiError} error
 * @param {string} operation
 */
export function explainStandIn(error, operation) {
  const { region, standIn } = config;
  if (standIn && error.code === "DependencyTimeoutException" && /^(Get|List)/.test(operation)) {
    error.message = `${standIn} cannot show you this in place of ${region}. Try again when ${region} is back.`;
  }
}

function render() {
  const { region, standIn } = config;
  // The page does not know of a failover, so the text holds both before and after one.
  const text = `Protected and linked keys are available here. Keys that only ${region} has are not.`;
  fill(banner, standIn && notice("warning", `${standIn} is standing in for ${region}`, h("p", {}, text)));
}
