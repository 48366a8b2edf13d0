// Shows the problems that `kmsctl status` reports, each with its next step.

/** @import { Problem } from "../../../types/operator.js" */
import { h } from "../../shared/dom.js";
import { icon } from "../../shared/icons.js";
import { href } from "../../shared/router.js";
import { codeBlock, linkButton } from "../../shared/ui.js";
import { mayOpen } from "../role.js";
import { latestStatus } from "../status.js";
import { keyed } from "./live.js";

/** The page that helps with a problem: the label of its link, and its address. */
const PAGES = /** @type {const} */ ([
  [/^region_unreachable$/, "Start guided failover", ["failover"]],
  [/^keys_without_primary$/, "See the failover", ["failover", "result"]],
  [/^(failed_over|rolled_back_changes|settings_disputed|split_brain)$/, "Open guided failback", ["failback"]],
  [/^(replication_lag|peer_link_down|no_council)$/, "See replication", ["replication"]],
  [/^(backup_|seal|no_recovery_seal|certificate_|rotation_)/, "See backups and seals", ["backups"]],
  [/^(node_|no_quorum|log_|disk_|clock_skew|version_skew|upgrade_)/, "See nodes", ["nodes"]],
]);

/**
 * A failover cannot be cancelled, so it is urged only if nothing else can serve the region's callers.
 * @param {Problem} problem
 * @returns {{ label?: string, path?: readonly string[], isUrgent?: boolean }}
 */
function nextStep({ Code, Region, Severity }) {
  if (Code === "region_unreachable") {
    const region = latestStatus()?.Regions.find((each) => each.Region === Region);
    if (region?.Witness) return { label: "See nodes", path: ["nodes"] };
    if (region?.StandIn) return { label: "See when to fail over", path: ["failover"] };
  }

  const [, label, path] = PAGES.find(([pattern]) => pattern.test(Code)) ?? [];
  return { label, path, isUrgent: Severity === "failing" };
}

/**
 * Returns the link to the page that helps with a problem, unless that page is open.
 * @param {Problem} problem
 */
export function problemLink(problem) {
  const { label, path, isUrgent } = nextStep(problem);
  if (!path || location.hash.split("?")[0] === href([...path])) return undefined;
  if (!mayOpen(`/${path[0]}`)) return undefined;
  return linkButton(label, href([...path]), {
    small: true,
    kind: isUrgent ? "primary" : undefined,
  });
}

/**
 * Turns a code such as `no_quorum` into a heading.
 * @param {Problem} problem
 */
export function problemTitle({ Code }) {
  const words = Code.replaceAll("_", " ").replace("hsm", "HSM");
  return words.charAt(0).toUpperCase() + words.slice(1);
}

/**
 * A list of problems. Regions that need the same advice and no command share an entry, as in `kmsctl status`.
 * @param {Problem[]} problems
 */
export function problemList(problems) {
  /** @type {Map<string, [Problem, ...Problem[]]>} */
  const groups = new Map();
  for (const problem of problems) {
    const key = JSON.stringify([problem.Code, problem.Severity, problem.Advice, problem.Commands]);
    groups.set(key, [...(groups.get(key) ?? []), problem]);
  }
  return h("div", { class: "problems" }, [...groups.values()].map(problemEntry));
}

/**
 * The first entry and those that are failing start open.
 * @param {[Problem, ...Problem[]]} group
 * @param {number} index
 */
function problemEntry(group, index) {
  const [problem] = group;
  const isFailing = problem.Severity === "failing";
  const commands = problem.Commands.join("\n");
  return h(
    "details",
    {
      class: `problem ${isFailing ? "tone-danger" : "tone-warning"}`,
      open: isFailing || index === 0,
      "data-id": `${problem.Code} ${problem.Severity} ${problem.Region}`,
    },
    h(
      "summary",
      {},
      icon(isFailing ? "error" : "warning"),
      h(
        "span",
        {},
        h("span", { class: "visually-hidden" }, isFailing ? "Failing: " : "Warning: "),
        h("span", { class: "strong" }, problemTitle(problem)),
        h("span", { class: "muted small where" }, group.map((member) => member.Region).join(", ")),
      ),
      icon("chevron-down"),
    ),
    h(
      "div",
      { class: "stack tight break" },
      group.map((member) => h("p", {}, member.Summary)),
      h("p", { class: "muted" }, withCode(`${problem.Effect} ${problem.Advice}`)),
      commands && [
        h("p", {}, problem.CommandsIntro),
        keyed(commands, codeBlock(commands, { label: "command" })),
      ],
      h("div", { class: "row" }, problemLink(problem), runbook(problem.Runbook)),
    ),
  );
}

/**
 * Shows the parts of a text that are in backticks as code.
 * @param {string} text
 */
export function withCode(text) {
  return text.split("`").map((part, index) => (index % 2 === 1 ? h("code", {}, part) : part));
}

/**
 * Links to a page of the manual, which kmsctl serves as text.
 * @param {string} path
 */
export function runbook(path) {
  return h(
    "span",
    { class: "small muted break" },
    "Manual: ",
    h("a", { class: "mono manual", href: `/${path}`, target: "_blank" }, path),
  );
}
