// Explains the reasons that audit records and simulations give for a decision. They come from
// crates/service/src/audit/decisions.rs. A reason that is not recognized here is shown as it is.

import { h } from "../../shared/dom.js";
import { iam, kms, xmlText } from "../api.js";
import { policyView } from "../identities/policy-view.js";
import { documentAt, identityOf, managedDocument, policiesOf } from "../identities/principals.js";

/**
 * @typedef {{ principal: string, resource: string }} Subject The ARNs of a call's user or role, and of its resource.
 * @typedef {{ isAllow: boolean, number: number, source: string, policyName?: string }} Statement
 */

/** What a missing permission means, and where to add it. @type {Record<string, string>} */
const ADVICE = {
  "refused: no identity-based policy allows it":
    "None of the caller's IAM policies allows this action. Attach a policy that does, or name the caller in the key policy or in a grant.",
  "refused: no resource-based policy allows it":
    "The resource's own policy names neither the caller nor its account for this action, so IAM policies cannot allow it. Change the key policy, or the trust policy of a role.",
  "refused: no permissions boundary allows it":
    "The caller's permissions boundary does not include this action, so no IAM policy can allow it.",
  "refused: no session policy allows it":
    "The session was started with a policy that does not include this action. Start a session without that limit.",
  "refused: blocked in this region":
    "An operator has blocked the caller in this region. See kmsctl blocks list.",
  "refused: the addressed region's copy of the key does not allow this":
    "This region stood in for another, whose key policy, grants or IAM conditions do not allow the call. Change them there, or with PutKeyPolicy after a failover.",
  "refused: a user's session does not manage users":
    "Credentials from GetSessionToken cannot call IAM. Use the access key itself, or a role.",
};

/** @param {string} arn */
export function isKeyArn(arn) {
  return /^arn:aws:kms:[^:]+:\d+:key\//.test(arn);
}

/**
 * Returns the statement that a reason names, if any.
 * @param {string} reason
 * @returns {Statement | undefined}
 */
export function statementIn(reason) {
  const [, verb, number, source, policyName] =
    /^(\w+) by statement (\d+) of (.+?)(?: \((.+)\))?$/.exec(reason) ?? [];
  return source ? { isAllow: verb === "allowed", number: Number(number), source, policyName } : undefined;
}

/**
 * @param {Statement} statement
 * @param {Subject} subject
 */
export function isInKeyPolicy({ source }, { resource }) {
  return source === "the resource's policy" && isKeyArn(resource);
}

/**
 * Returns a reason as a sentence.
 * @param {string} reason
 * @param {Subject} subject
 */
export function explain(reason, subject) {
  const statement = statementIn(reason);
  if (!statement) {
    const text = reason.replace(/^refused: /, "");
    return ADVICE[reason] ?? `${text.slice(0, 1).toUpperCase()}${text.slice(1)}.`;
  }
  const { isAllow, number, source, policyName } = statement;
  const named = policyName ? `the IAM policy "${policyName}"` : source;
  const policy = isInKeyPolicy(statement, subject) ? "the key policy" : named;
  return `Statement ${number} of ${policy} ${isAllow ? "allows" : "explicitly denies"} it.`;
}

/**
 * Fetches the policy that holds a statement, as it is now, and shows it with the statement highlighted.
 * @param {Statement} statement
 * @param {Subject} subject
 */
export async function currentPolicyView(statement, subject) {
  const text = await currentPolicy(statement, subject);
  if (text) return policyView(text, "policy", statement.number);
  return h(
    "p",
    { class: "muted" },
    "The policy cannot be shown. It was part of a session, or it no longer applies.",
  );
}

/**
 * @param {Statement} statement
 * @param {Subject} subject
 * @returns {Promise<string | undefined>}
 */
async function currentPolicy(statement, subject) {
  const { principal, resource } = subject;
  if (isInKeyPolicy(statement, subject)) {
    return (await kms("GetKeyPolicy", { KeyId: resource }, { region: resource.split(":")[3] })).Policy;
  }
  if (statement.source === "the resource's policy") {
    return documentAt(
      await iam("GetRole", { RoleName: identityOf(resource).name }),
      "Role/AssumeRolePolicyDocument",
    );
  }
  const { kind, name } = identityOf(principal);
  if (statement.source === "the permissions boundary") {
    const result = await iam(`Get${kind}`, { [`${kind}Name`]: name });
    const arn = xmlText(result, `${kind}/PermissionsBoundary/PermissionsBoundaryArn`);
    return arn && managedDocument(arn);
  }
  if (!statement.policyName) return undefined;
  const policies = await policiesOf({ kind, name });
  const [policy, ...others] = policies.filter((policy) => policy.name === statement.policyName);
  // Inline policies of different groups can have the same name.
  if (others.some(({ arn }) => !arn || arn !== policy?.arn)) {
    throw new Error(
      `Several policies of ${name} are named ${statement.policyName}. See them on the caller's page.`,
    );
  }
  return policy?.read();
}
