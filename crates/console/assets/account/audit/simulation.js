// Asks the server what it would decide about a call.

import { h } from "../../shared/dom.js";
import { badge, load } from "../../shared/ui.js";
import { iam, xmlList, xmlText } from "../api.js";
import { currentPolicyView, explain, statementIn } from "./reasons.js";

/**
 * @typedef {object} Decision
 * @property {string} principal
 * @property {string} action
 * @property {string} resource
 * @property {boolean} allowed
 * @property {string} reason In the words of an audit record's `decidedBy`.
 */

/**
 * Simulates actions. On a key, the server uses that key's policy, grants, tags and aliases. Otherwise it uses
 * only the principal's IAM policies.
 * @param {object} request
 * @param {string} request.principal The ARN of a user or role.
 * @param {readonly string[]} request.actions
 * @param {string} request.resource A key's id or ARN, another ARN, or `*`.
 * @param {readonly (readonly string[])[]} [request.context] Condition keys, each with its value.
 * @param {string} [request.policy] The policy of a key in another region.
 * @returns {Promise<Decision[]>}
 */
export async function simulate({ principal, actions, resource, context = [], policy }) {
  const isKey = !policy && /^(arn:aws:kms:[^:]+:\d+:key\/)?[\w-]+$/.test(resource);
  /** @type {Record<string, string>} */
  const input = { PolicySourceArn: principal, [isKey ? "KeyId" : "ResourceArns.member.1"]: resource };
  if (policy) input.ResourcePolicy = policy;
  for (const [index, action] of actions.entries()) input[`ActionNames.member.${index + 1}`] = action;
  for (const [index, [key = "", value = ""]] of context.entries()) {
    const entry = `ContextEntries.member.${index + 1}`;
    input[`${entry}.ContextKeyName`] = key;
    input[`${entry}.ContextKeyType`] = "string";
    input[`${entry}.ContextKeyValues.member.1`] = value;
  }
  return xmlList(await iam("SimulatePrincipalPolicy", input), "EvaluationResults").map((result) => {
    const allowed = xmlText(result, "EvalDecision") === "allowed";
    const source = xmlText(result, "MatchedStatements/member/SourcePolicyId");
    const byPolicy = `the policy "${source}" ${allowed ? "allows" : "explicitly denies"} it`;
    return {
      principal,
      action: xmlText(result, "EvalActionName"),
      resource: xmlText(result, "EvalResourceName"),
      allowed,
      reason:
        xmlText(result, "DecidedBy") || (source ? byPolicy : "the caller's IAM policies do not allow it"),
    };
  });
}

/**
 * Shows a verdict and its reason.
 * @param {Pick<Decision, "allowed" | "reason" | "principal" | "resource">} decision
 */
export function verdictView(decision) {
  const verdict = decision.allowed ? badge("Allowed", "ok") : badge("Denied", "danger");
  return h("p", { class: "verdict" }, verdict, h("span", {}, explain(decision.reason, decision)));
}

/**
 * Shows a verdict, and the deciding statement on request. A denial always shows its statement.
 * @param {Decision} decision
 */
export function decisionView(decision) {
  const statement = statementIn(decision.reason);
  if (!statement) return verdictView(decision);
  const details = h(
    "details",
    { class: "command", open: !decision.allowed },
    h("summary", {}, "Show the statement"),
  );
  const show = () => details.append(load(() => currentPolicyView(statement, decision)));
  if (details.open) show();
  else details.addEventListener("toggle", show, { once: true });
  return h("div", { class: "stack tight" }, verdictView(decision), details);
}
