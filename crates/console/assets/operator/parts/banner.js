// The banner above every page while `kmsctl status` fails. While it is shown, operator.css removes the green
// from all notices, so a page need not check the status before it reports a success.

/** @import { Problem, Status } from "../../../types/operator.js" */
/** @import { Tone } from "../../shared/ui.js" */
import { h } from "../../shared/dom.js";
import { href } from "../../shared/router.js";
import { linkButton, notice } from "../../shared/ui.js";
import { latestStatus, watch } from "../status.js";
import { updateChildren } from "./live.js";
import { problemLink, problemTitle } from "./problems.js";

/** The problems whose effect on callers a stand-in removes. */
const OUTAGES = ["region_unreachable", "no_quorum", "not_bootstrapped", "node_sealed"];

/** Returns an element that names the failing problems, and is empty while there are none. */
export function failingBanner() {
  const banner = h("section", { class: "shell-banner", "aria-label": "Failing checks" });
  const render = () => {
    const status = latestStatus();
    updateChildren(banner, h("div", {}, status && failingNotice(status)));
  };
  watch(new AbortController().signal, render);
  // The banner's link depends on the page.
  addEventListener("hashchange", render);
  return banner;
}

/**
 * Explains the first failing problem, because causes precede their consequences in the diagnosis.
 * @param {Status} status
 */
function failingNotice(status) {
  const failing = status.Problems.filter((problem) => problem.Severity === "failing");
  const [first] = failing;
  if (!first) return undefined;

  const { tone, title, effect } = explain(first, status);
  const names = new Set(failing.map((problem) => `${problemTitle(problem)} (${problem.Region})`));
  const overview = href(["overview"]);
  const label = status.Plan.length > 0 ? "See the recovery plan" : "See the diagnosis";
  return notice(
    tone,
    title,
    h("p", {}, effect),
    h("p", {}, h("code", {}, "kmsctl status"), ` fails: ${[...names].join(", ")}.`),
    location.hash.startsWith(overview) ? problemLink(first) : linkButton(label, overview, { small: true }),
  );
}

/**
 * @param {Problem} problem
 * @param {Status} status
 * @returns {{ tone: Tone, title: string, effect: string }}
 */
function explain({ Code, Region, Summary, Effect }, { Regions }) {
  const standIn = Regions.find((region) => region.Region === Region)?.StandIn;
  if (!standIn?.Serving || !OUTAGES.includes(Code)) return { tone: "danger", title: Summary, effect: Effect };

  return {
    tone: "warning",
    title: `${Region} is down, and ${standIn.Region} serves its callers`,
    effect: `Protected and replicated keys keep working without a failover. Other keys need ${Region}, so bring it back.`,
  };
}
