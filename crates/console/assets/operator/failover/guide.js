// The parts that the steps of the guided failover share.

/** @import { FailoverPlan, Region } from "../../../types/operator.js" */
/** @import { Child } from "../../shared/dom.js" */

/**
 * @typedef {object} Guide
 * @property {(index: number, build: (signal: AbortSignal) => Child) => void} show Shows a step. Its
 *   signal is aborted when another step replaces it.
 * @property {() => Promise<void>} restart
 *
 * @typedef {object} Choice
 * @property {FailoverPlan} plan
 * @property {Region} successor The region that receives the calls.
 */

export const STEPS = ["Confirm the outage", "Dry run", "Fail over", "Verify"];

export const SUBTITLE =
  "Gives the protected and multi-Region keys of a lost region a new primary, and its accounts a new home region.";

/**
 * Returns the arguments of `kmsctl` that every step shares.
 * @param {FailoverPlan} plan
 */
export function promoteArguments({ Lost, Successor, AlthoughItAnswers }) {
  const lost = Lost.flatMap((region) => ["--lost", region]);
  return [
    "disaster",
    "promote",
    ...lost,
    "--to",
    Successor,
    ...(AlthoughItAnswers ? ["--although-it-answers"] : []),
  ];
}
