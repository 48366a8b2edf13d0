// Checks and generates key policies.

/** @import { KeyKind } from "./model.js" */
import { formatPolicy, tokens } from "../../shared/policy-diff.js";
import { useActions } from "./model.js";

const POLICY_BYTES_MAX = 32_768;

/**
 * Returns the text to submit: without white space, if only that exceeds the size limit.
 * @param {string} json
 */
export function fitPolicy(json) {
  return new Blob([json]).size > POLICY_BYTES_MAX ? tokens(json).join("") : json;
}

/**
 * Throws an error that explains why `text` is not JSON.
 * @param {string} text
 */
export function requireJson(text) {
  try {
    JSON.parse(text);
  } catch (error) {
    throw new Error(`The policy is not valid JSON: ${error instanceof Error ? error.message : error}`);
  }
}

/**
 * Whether a policy equals one of the others, apart from its formatting.
 * @param {string} policy
 * @param {...string} others
 */
export function isSamePolicy(policy, ...others) {
  return others.some((other) => formatPolicy(other) === formatPolicy(policy));
}

/**
 * Throws if saving `wanted` would overwrite a change that the user has not seen. No call that replaces a
 * policy has a precondition, so reading the policy just before can only narrow the time in which that
 * happens.
 * @param {{ policy: string }} stored The policy that the user has seen. It becomes `current`.
 * @param {string} current
 * @param {string} wanted
 * @param {(before: string) => unknown} showChange
 */
export function requireUnchanged(stored, current, wanted, showChange) {
  const before = stored.policy;
  if (isSamePolicy(current, before, wanted)) return;
  stored.policy = current;
  showChange(before);
  throw new Error("The policy was changed while you were editing it. Review the updated differences.");
}

/** @typedef {Record<string, any>} Statement */

/**
 * Returns the statements of a policy, or none if it is not JSON.
 * @param {string} policy
 * @returns {Statement[]}
 */
export function statementsOf(policy) {
  try {
    return [JSON.parse(policy).Statement ?? []].flat().map(Object);
  } catch {
    return [];
  }
}

/**
 * Whether a pattern with wildcards and variables can match `text`. A regular expression could take
 * exponential time.
 * @param {string} pattern
 * @param {string} text
 */
function mayMatch(pattern, text) {
  /** The lengths of the prefixes of `text` that match the pattern so far, in ascending order. */
  let ends = [0];
  for (const symbol of pattern.replace(/\$\{[^}]*\}/g, "*")) {
    const [first] = ends;
    if (first === undefined) return false;
    ends =
      symbol === "*"
        ? Array.from({ length: text.length - first + 1 }, (_, offset) => first + offset)
        : ends
            .filter((end) => end < text.length && (symbol === "?" || symbol === text[end]))
            .map((end) => end + 1);
  }
  return ends.includes(text.length);
}

/**
 * Finds the resources in a key policy that name other keys. CheckCustomPolicy can do that only for a key
 * that exists in this region.
 * @param {string} policy
 * @param {string} [arn] Absent for a key that does not exist yet.
 */
export function otherKeysIn(policy, arn) {
  /** @type {(resource: string) => boolean} */
  const isOwn = (resource) => (arn ? mayMatch(resource, arn) : /:key\/.*[*?$]/.test(resource));
  const withoutRegion = (/** @type {string} */ text) => text.split(":").with(3, "").join(":");
  return statementsOf(policy).flatMap((statement, index) => {
    const resources = [statement.Resource ?? statement.NotResource ?? []].flat().map(String);
    // One statement may list all copies of a multi-Region key.
    const copies = arn && resources.some(isOwn) && withoutRegion(arn);
    return resources
      .filter((resource) => /^arn:[^:]*:kms:[^:]*:[^:]*:key\//.test(resource))
      .filter((resource) => !isOwn(resource) && withoutRegion(resource) !== copies)
      .map((resource) => ({ statement: String(index + 1), resource }));
  });
}

/**
 * Returns the users, roles, sessions and accounts that a policy names.
 * @param {string} policy
 * @returns {string[]}
 */
export function principalsOf(policy) {
  return statementsOf(policy).flatMap((statement) =>
    [(statement.Principal ?? statement.NotPrincipal)?.AWS ?? []].flat(),
  );
}

/**
 * Returns the deleted users and roles in a stored policy, which has their unique ids in place of their names.
 * @param {string} stored
 */
export function deletedPrincipalsOf(stored) {
  const isDeleted = (/** @type {string} */ name) =>
    /^(arn:.*:assumed-role\/)?A(IDA|ROA)[A-Z0-9]{17}(\/|$)/.test(name);
  return [...new Set(principalsOf(stored).filter(isDeleted))];
}

/**
 * Removes principals that no longer exist. The policy then decides every call as before, and can be saved
 * again.
 * @param {string} policy
 * @param {string[]} deleted Defaults to those of `policy`, which must then be a stored one.
 */
export function withoutDeleted(policy, deleted = deletedPrincipalsOf(policy)) {
  if (!principalsOf(policy).some((name) => deleted.includes(name))) return policy;
  const Statement = statementsOf(policy).flatMap((statement) => {
    const element = statement.Principal ? "Principal" : "NotPrincipal";
    const { AWS = [], ...others } = Object(statement[element]);
    const names = [AWS].flat();
    const kept = names.filter((name) => !deleted.includes(name));
    if (kept.length === names.length) return [statement];
    const rest = { ...(kept.length > 0 && { AWS: kept }), ...others };
    if (Object.keys(rest).length > 0) return [{ ...statement, [element]: rest }];
    // A statement with no principal has no effect, and one that exempts none applies to everyone.
    return element === "Principal" ? [] : [{ ...statement, NotPrincipal: undefined, Principal: "*" }];
  });
  return JSON.stringify({ ...JSON.parse(policy), Statement }, null, 2);
}

const ADMINISTRATOR_ACTIONS = [
  "Create*",
  "Describe*",
  "Enable*",
  "List*",
  "Put*",
  "Update*",
  "Revoke*",
  "Disable*",
  "Get*",
  "Delete*",
  "TagResource",
  "UntagResource",
  "RotateKeyOnDemand",
];

/**
 * Returns the policy of a new key. Its first statement lets the account's IAM policies decide.
 * @param {KeyKind & { account: string, administrators: string[], users: string[], mayDelete: boolean,
 *   imported: boolean, multiRegion: boolean }} key
 */
export function generatePolicy(key) {
  /** @type {(Sid: string, principals: string[], actions: string[]) => object[]} */
  const allow = (Sid, principals, actions) => {
    const Action = actions.map((action) => `kms:${action}`);
    const one = (/** @type {string[]} */ values) => (values.length === 1 ? values[0] : values);
    const statement = {
      Sid,
      Effect: "Allow",
      Principal: { AWS: one(principals) },
      Action: one(Action),
      Resource: "*",
    };
    return principals.length > 0 ? [statement] : [];
  };
  const Statement = [
    ...allow("Enable IAM User Permissions", [`arn:aws:iam::${key.account}:root`], ["*"]),
    ...allow("Allow access for Key Administrators", key.administrators, [
      ...ADMINISTRATOR_ACTIONS,
      ...(key.imported ? ["ImportKeyMaterial"] : []),
      ...(key.multiRegion ? ["ReplicateKey"] : []),
      ...(key.mayDelete ? ["ScheduleKeyDeletion", "CancelKeyDeletion"] : []),
    ]),
    ...allow("Allow use of the key", key.users, useActions(key)),
  ];
  return JSON.stringify({ Version: "2012-10-17", Statement }, null, 2);
}
