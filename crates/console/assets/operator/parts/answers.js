// The answers of `kmsctl status`: what happens if a region loses a node, its site or its disks, or restarts.

/** @import { Answer, Region } from "../../../types/operator.js" */
/** @import { Tone } from "../../shared/ui.js" */
import { h } from "../../shared/dom.js";
import { table } from "../../shared/table.js";
import { badge, card } from "../../shared/ui.js";

/** @type {[Answer["Question"], string][]} */
const QUESTIONS = [
  ["now", "Down now"],
  ["lose_node", "You lose a node"],
  ["lose_region", "You lose the region"],
  ["failover", "The region needs a failover"],
  ["lose_disks", "You lose all disks"],
  ["restart", "Everything restarts"],
];

/** @type {Record<Answer["Outcome"], [string, Tone]>} */
const OUTCOMES = {
  safe: ["Covered", "ok"],
  partial: ["Partly covered", "warning"],
  unsafe: ["Not covered", "danger"],
  unknown: ["Not confirmed", "neutral"],
};

/** @typedef {{ event: string, names: string[], outcome: Answer["Outcome"], text: string }} Row */

/** @param {Region[]} regions */
export function answersCard(regions) {
  return card(
    { title: "What happens if", flush: true },
    table({
      label: "Answers",
      rows: [...answerRows(regions), ...regions.filter((region) => !region.Witness).flatMap(endpointRows)],
      columns: [
        { label: "Event", class: "nowrap", cell: (row) => row.event },
        { label: "Regions", class: "nowrap", cell: (row) => row.names.join(", ") },
        { label: "Outcome", class: "nowrap", cell: (row) => badge(...OUTCOMES[row.outcome]) },
        { label: "Consequences", class: "wide", cell: (row) => withCommands(row.text) },
      ],
    }),
  );
}

/**
 * Regions with the same answer share a row.
 * @param {Region[]} regions
 */
function answerRows(regions) {
  /** @type {Map<string, Row>} */
  const rows = new Map();
  for (const [question, event] of QUESTIONS) {
    for (const region of regions) {
      const answer = region.Answers.find(({ Question }) => Question === question);
      if (!answer) continue;

      const key = JSON.stringify(answer);
      const names = [...(rows.get(key)?.names ?? []), region.Region];
      rows.set(key, { event, names, outcome: answer.Outcome, text: answer.Text });
    }
  }
  return rows.values();
}

/**
 * @param {Region} region
 * @returns {Row[]}
 */
function endpointRows(region) {
  return region.HttpEndpoints.filter(({ Problem }) => Problem !== null).map(({ Url, Problem }) => ({
    event: "A caller connects",
    names: [region.Region],
    outcome: "unknown",
    text: `this machine cannot connect to ${Url}: ${Problem}`,
  }));
}

/** @param {string} text */
function withCommands(text) {
  return text.split("`").map((part, index) => (index % 2 === 1 ? h("code", {}, part) : part));
}
