// The dialogs that create and change identities and policies. Most resolve to whether they changed anything.

/** @import { AppliedPolicy, Identity, Kind } from "./principals.js" */
import { fill, h, uniqueId } from "../../shared/dom.js";
import { field, input } from "../../shared/forms.js";
import { diffView, formatPolicy } from "../../shared/policy-diff.js";
import { button, load, notice } from "../../shared/ui.js";
import { iam, session, xmlText } from "../api.js";
import { confirmChange, iamCall, settle } from "../keys/calls.js";
import { requireJson, requireUnchanged } from "../keys/policy-text.js";
import { deletedPrincipalsNotice, draftEditor, findings } from "../keys/policy-views.js";
import { documentAt, listAll, managedDocument } from "./principals.js";

const POLICY_VERSIONS_MAX = 5;
export const NAME_HINT = "Letters, digits and the characters + = , . @ _ -";

/** @param {Kind | "Policy"} kind */
export function nameInput(kind) {
  const maxlength = kind === "User" || kind === "Role" ? 64 : 128;
  return input({ required: true, maxlength, pattern: "[\\w+=,.@\\-]+", title: NAME_HINT });
}

/**
 * Returns a policy with one statement that allows something.
 * @param {object} statement
 */
export function allowing(statement) {
  return JSON.stringify({ Version: "2012-10-17", Statement: [{ Effect: "Allow", ...statement }] });
}

/**
 * Returns an editor that can check its policy, and compare it with the stored one. Its `validate` throws if
 * someone else has changed the stored policy since the user saw it.
 * @param {"identity" | "trust"} type
 * @param {string} name Identifies the policy's draft.
 * @param {() => Promise<string>} [read] Fetches the stored policy. Absent for a new one.
 */
async function documentEditor(type, name, read) {
  const example =
    type === "trust"
      ? { Principal: { AWS: session().principalArn }, Action: "sts:AssumeRole" }
      : { Action: ["kms:ListKeys", "kms:ListAliases"], Resource: "*" };
  const { text, stored, restored, discard } = draftEditor(name, read ? await read() : allowing(example));
  text.rows = 14;
  const value = () => {
    requireJson(text.value);
    return text.value;
  };
  const result = h("div", { role: "status" });
  const check = () =>
    fill(
      result,
      load(async () => [
        h("div", {}, await findings(value(), type)),
        read && diffView(stored.policy, value()),
      ]),
    );
  text.addEventListener("input", () => fill(result));

  const conflict = h("div", { hidden: true });
  const restart = () => {
    text.value = formatPolicy(stored.policy);
    text.dispatchEvent(new Event("input", { bubbles: true }));
    conflict.hidden = true;
    text.focus();
  };
  const showChange = (/** @type {string} */ before) => {
    const title = "Someone else made this change, which saving your text would undo";
    const action = h("div", {}, button("Start again from the current policy", restart, { small: true }));
    fill(conflict, notice("warning", title, diffView(before, stored.policy), action));
    conflict.hidden = false;
  };
  const validate = async () => {
    if (read) requireUnchanged(stored, await read(), value(), showChange);
  };
  const element = h(
    "div",
    { class: "stack tight" },
    restored,
    deletedPrincipalsNotice(stored.policy, text),
    field(type === "trust" ? "Trust policy" : "Policy document", text),
    h("div", {}, button("Check policy", check, { small: true })),
    result,
    conflict,
  );
  return { element, value, validate, discard };
}

/**
 * Resolves to the new identity's name, or the new policy's ARN, unless the user cancels.
 * @param {Kind | "Policy"} kind
 */
export async function create(kind) {
  const name = nameInput(kind);
  const description = input({ maxlength: 1000 });
  const editor =
    (kind === "Role" || kind === "Policy") &&
    (await documentEditor(kind === "Role" ? "trust" : "identity", `new ${kind}`));
  const title = `Create ${kind.toLowerCase()}`;
  const request = () => ({
    [`${kind}Name`]: name.value,
    ...(description.value && { Description: description.value }),
    ...(editor && { [kind === "Role" ? "AssumeRolePolicyDocument" : "PolicyDocument"]: editor.value() }),
  });
  const created = await confirmChange(
    {
      title,
      submit: title,
      done: `The ${kind.toLowerCase()} was created.`,
      wide: !!editor,
      discard: editor ? editor.discard : undefined,
    },
    () => [iamCall(`Create${kind}`, request())],
    field("Name", name, { hint: NAME_HINT }),
    editor && [field("Description", description, { optional: true }), editor.element],
  );
  if (!created) return undefined;
  return kind === "Policy" ? `arn:aws:iam::${session().account}:policy/${name.value}` : name.value;
}

const SAVE = { submit: "Save policy", done: "The policy was saved.", wide: true };

/**
 * @param {Identity} identity
 * @param {AppliedPolicy} [policy] Absent for a new policy.
 */
export async function editInlinePolicy({ kind, name }, policy) {
  const owner = { [`${kind}Name`]: name };
  const editor = await documentEditor("identity", `${kind}/${name}/${policy?.name ?? ""}`, policy?.read);
  const newName = nameInput("Policy");
  const validate = async () => {
    if (policy) return editor.validate();
    const taken = await listAll(`List${kind}Policies`, "PolicyNames", owner);
    // IAM would replace that policy without a warning.
    if (taken.some((row) => row.textContent.toLowerCase() === newName.value.toLowerCase())) {
      throw new Error(`${name} already has a policy named ${newName.value}. Choose another name.`);
    }
  };
  return confirmChange(
    {
      ...SAVE,
      title: policy ? "Edit inline policy" : "Add inline policy",
      validate,
      discard: editor.discard,
    },
    () => [
      iamCall(`Put${kind}Policy`, {
        ...owner,
        PolicyName: policy?.name ?? newName.value,
        PolicyDocument: editor.value(),
      }),
    ],
    !policy && field("Name", newName, { hint: NAME_HINT }),
    editor.element,
  );
}

/** @param {string} RoleName */
export async function editTrustPolicy(RoleName) {
  const read = async () => documentAt(await iam("GetRole", { RoleName }), "Role/AssumeRolePolicyDocument");
  const editor = await documentEditor("trust", `trust ${RoleName}`, read);
  return confirmChange(
    { ...SAVE, title: "Edit trust policy", validate: editor.validate, discard: editor.discard },
    () => [iamCall("UpdateAssumeRolePolicy", { RoleName, PolicyDocument: editor.value() })],
    h(
      "p",
      {},
      "A caller whom you remove keeps its sessions of this role for up to 12 hours, unless an operator blocks it.",
    ),
    editor.element,
  );
}

/**
 * Returns the ids of a policy's versions that are not in effect, the oldest first.
 * @param {string} PolicyArn
 */
export async function unusedVersions(PolicyArn) {
  return (await listAll("ListPolicyVersions", "Versions", { PolicyArn }))
    .filter((version) => xmlText(version, "IsDefaultVersion") !== "true")
    .map((version) => xmlText(version, "VersionId"))
    .sort((a, b) => Number(a.slice(1)) - Number(b.slice(1)));
}

/** @param {string} PolicyArn */
export async function editManagedPolicy(PolicyArn) {
  /** The version that saving deletes, if the policy has no room for another. @type {string | undefined} */
  let oldest;
  const pruning = h("div", { role: "status" });
  const readVersions = async () => {
    const unused = await unusedVersions(PolicyArn);
    oldest = unused.length + 1 >= POLICY_VERSIONS_MAX ? unused[0] : undefined;
    fill(
      pruning,
      oldest &&
        notice("info", `Saving deletes version ${oldest}`, `A policy keeps ${POLICY_VERSIONS_MAX} versions.`),
    );
    pruning.hidden = !oldest;
  };
  const [editor] = await Promise.all([
    documentEditor("identity", PolicyArn, () => managedDocument(PolicyArn)),
    readVersions(),
  ]);
  const validate = async () => {
    const announced = oldest;
    await readVersions();
    await editor.validate();
    if (oldest && oldest !== announced)
      throw new Error(`The policy's versions have changed. Save again to delete version ${oldest}.`);
  };
  const calls = () => {
    const save = iamCall("CreatePolicyVersion", {
      PolicyArn,
      PolicyDocument: editor.value(),
      SetAsDefault: true,
    });
    if (!oldest) return [save];
    const prune = iamCall("DeletePolicyVersion", { PolicyArn, VersionId: oldest });
    // Saving is tried first, so that an invalid document costs no version.
    const send = (/** @type {string | undefined} */ id) =>
      save.send(id).catch(async (error) => {
        if (error.cause !== "POLICY_VERSION_LIMIT") throw error;
        await prune.send();
        return save.send();
      });
    return [{ ...save, send, command: `${prune.command}\n${save.command}` }];
  };
  return confirmChange(
    { ...SAVE, title: "Edit policy", validate, discard: editor.discard },
    calls,
    h("p", {}, "The new version applies at once to every identity that has this policy."),
    pruning,
    editor.element,
  );
}

/**
 * Returns a field that suggests the account's names. It also works for a caller who may not list them.
 * @param {Kind | "Policy"} kind
 * @param {string} hint
 */
async function chooser(kind, hint) {
  const plural = kind === "Policy" ? "Policies" : `${kind}s`;
  const { value: rows = [] } = await settle(listAll(`List${plural}`, plural));
  const list = h(
    "datalist",
    { id: uniqueId() },
    rows.map((row) => h("option", { value: xmlText(row, `${kind}Name`) })),
  );
  const control = input({ required: true, list: list.id });
  return { rows, content: [field(kind, control, { hint }), list], value: () => control.value.trim() };
}

/** @param {Identity} identity */
export async function attachPolicy({ kind, name }) {
  const { rows, content, value } = await chooser("Policy", "The name or ARN of a managed policy.");
  const arn = () => {
    if (value().startsWith("arn:")) return value();
    const named = rows.filter((row) => xmlText(row, "PolicyName") === value());
    if (named.length > 1) throw new Error(`Two policies are named ${value()}. Enter the ARN of one.`);
    return xmlText(named[0], "Arn") || `arn:aws:iam::${session().account}:policy/${value()}`;
  };
  return confirmChange(
    { title: "Attach policy", submit: "Attach policy", done: "The policy was attached." },
    () => [iamCall(`Attach${kind}Policy`, { [`${kind}Name`]: name, PolicyArn: arn() })],
    content,
  );
}

/**
 * Returns the call that detaches a managed policy, or deletes an inline one.
 * @param {Identity} identity
 * @param {{ name: string, arn?: string }} policy
 */
export function policyRemoval({ kind, name }, policy) {
  const owner = { [`${kind}Name`]: name };
  return policy.arn
    ? iamCall(`Detach${kind}Policy`, { ...owner, PolicyArn: policy.arn })
    : iamCall(`Delete${kind}Policy`, { ...owner, PolicyName: policy.name });
}

/**
 * Whether the session acts as this identity.
 * @param {Identity} identity
 */
export function isSignedIn({ kind, name }) {
  const arn = session().principalArn.toLowerCase();
  return arn.includes(`:${kind.toLowerCase()}/`) && arn.endsWith(`/${name.toLowerCase()}`);
}

/** @param {Identity} identity */
function lockoutWarning(identity) {
  return (
    isSignedIn(identity) &&
    notice("warning", "This changes your own permissions", "You may be unable to undo it.")
  );
}

/**
 * @param {Identity} identity
 * @param {AppliedPolicy} policy
 */
export function removePolicy(identity, policy) {
  const title = policy.arn ? "Detach policy" : "Delete inline policy";
  return confirmChange(
    { title, submit: title, done: "The policy was removed.", danger: true },
    () => [policyRemoval(identity, policy)],
    h("p", { class: "break" }, `${policy.name} will no longer apply to ${identity.name}.`),
    lockoutWarning(identity),
  );
}

const ADD = { title: "Add user to group", submit: "Add", done: "The user was added to the group." };
const MEMBER_HINT = "The group's policies will apply to the user.";

/** @param {string} GroupName */
export async function addMember(GroupName) {
  const { content, value } = await chooser("User", MEMBER_HINT);
  return confirmChange(ADD, () => [iamCall("AddUserToGroup", { GroupName, UserName: value() })], content);
}

/** @param {string} UserName */
export async function addToGroup(UserName) {
  const { content, value } = await chooser("Group", MEMBER_HINT);
  return confirmChange(ADD, () => [iamCall("AddUserToGroup", { GroupName: value(), UserName })], content);
}

/**
 * @param {string} GroupName
 * @param {string} UserName
 */
export function removeMember(GroupName, UserName) {
  return confirmChange(
    {
      title: "Remove user from group",
      submit: "Remove",
      done: "The user was removed from the group.",
      danger: true,
    },
    () => [iamCall("RemoveUserFromGroup", { GroupName, UserName })],
    h("p", { class: "break" }, `The policies of ${GroupName} will no longer apply to ${UserName}.`),
    lockoutWarning({ kind: "User", name: UserName }),
  );
}
