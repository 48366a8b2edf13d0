// Reads users, groups, roles and their policies from IAM.

import { iam, xmlList, xmlText } from "../api.js";

/**
 * @typedef {"User" | "Group" | "Role"} Kind
 * @typedef {{ kind: Kind, name: string }} Identity
 *
 * @typedef {object} AppliedPolicy
 * @property {string} name
 * @property {string} [arn] Absent for an inline policy.
 * @property {string} [group] The group through which a user has the policy.
 * @property {() => Promise<string>} read Fetches the document.
 */

/**
 * Returns every page of a list. IAM's quotas keep them few.
 * @param {string} operation
 * @param {Record<string, string>} input
 */
async function pagesOf(operation, input) {
  const pages = [];
  let Marker = "";
  do {
    pages.push(await iam(operation, { ...input, MaxItems: "1000", ...(Marker && { Marker }) }));
    Marker = xmlText(pages.at(-1), "Marker");
  } while (Marker);
  return pages;
}

/**
 * @param {string} operation
 * @param {string} list
 * @param {Record<string, string>} input
 */
export async function listAll(operation, list, input = {}) {
  return (await pagesOf(operation, input)).flatMap((page) => xmlList(page, list));
}

/**
 * Lists the identities that have a managed policy.
 * @param {Record<string, string>} input
 * @returns {Promise<Identity[]>}
 */
export async function holdersOf(input) {
  const pages = await pagesOf("ListEntitiesForPolicy", input);
  return /** @type {Kind[]} */ (["User", "Group", "Role"]).flatMap((kind) =>
    pages
      .flatMap((page) => xmlList(page, `Policy${kind}s`))
      .map((row) => ({ kind, name: xmlText(row, `${kind}Name`) })),
  );
}

export async function listPrincipals() {
  const [users, roles] = await Promise.all([listAll("ListUsers", "Users"), listAll("ListRoles", "Roles")]);
  /** @type {(kind: "user" | "role", member: string) => (row: Element) => { kind: "user" | "role", name: string, arn: string }} */
  const reader = (kind, member) => (row) => ({ kind, name: xmlText(row, member), arn: xmlText(row, "Arn") });
  return [...users.map(reader("user", "UserName")), ...roles.map(reader("role", "RoleName"))];
}

/**
 * Returns the user or role that an ARN names.
 * @param {string} arn
 * @returns {Identity}
 */
export function identityOf(arn) {
  return { kind: arn.includes(":role/") ? "Role" : "User", name: arn.split("/").at(-1) ?? "" };
}

/**
 * Returns a policy document in a response. IAM encodes those as in a URL.
 * @param {Element | undefined} element
 * @param {string} path
 */
export function documentAt(element, path) {
  return decodeURIComponent(xmlText(element, path));
}

/**
 * Returns the document of a managed policy's default version.
 * @param {string} arn
 */
export async function managedDocument(arn) {
  const version = xmlText(await iam("GetPolicy", { PolicyArn: arn }), "Policy/DefaultVersionId");
  return documentAt(
    await iam("GetPolicyVersion", { PolicyArn: arn, VersionId: version }),
    "PolicyVersion/Document",
  );
}

/**
 * Lists an identity's inline and managed policies, including those of a user's groups.
 * @param {Identity} identity
 * @returns {Promise<AppliedPolicy[]>}
 */
export async function policiesOf({ kind, name }) {
  const owner = { [`${kind}Name`]: name };
  const [inline, attached, groups] = await Promise.all([
    listAll(`List${kind}Policies`, "PolicyNames", owner),
    listAll(`ListAttached${kind}Policies`, "AttachedPolicies", owner),
    kind === "User" ? listAll("ListGroupsForUser", "Groups", owner) : [],
  ]);
  const inherited = groups.map(async (row) => {
    const group = xmlText(row, "GroupName");
    return (await policiesOf({ kind: "Group", name: group })).map((policy) => ({ ...policy, group }));
  });
  return [
    ...inline.map(({ textContent: PolicyName }) => ({
      name: PolicyName,
      read: async () => documentAt(await iam(`Get${kind}Policy`, { ...owner, PolicyName }), "PolicyDocument"),
    })),
    ...attached.map((row) => {
      const arn = xmlText(row, "PolicyArn");
      return { name: xmlText(row, "PolicyName"), arn, read: () => managedDocument(arn) };
    }),
    ...(await Promise.all(inherited)).flat(),
  ];
}

/** @param {string} policyArn */
export function isBuiltIn(policyArn) {
  return policyArn.startsWith("arn:aws:iam::aws:");
}
