// Deletes an identity or a policy, after removing what IAM requires to be removed first.

/** @import { Child } from "../../shared/dom.js" */
/** @import { Call } from "../keys/calls.js" */
/** @import { Step } from "../keys/plan.js" */
/** @import { Identity } from "./principals.js" */
import { formDialog, infoDialog } from "../../shared/dialog.js";
import { h } from "../../shared/dom.js";
import { refresh } from "../../shared/router.js";
import { sessionsNotice, toast } from "../../shared/ui.js";
import { xmlText } from "../api.js";
import { commandsOf, hasCode, iamCall } from "../keys/calls.js";
import { Plan } from "../keys/plan.js";
import { isSignedIn, policyRemoval, unusedVersions } from "./edit.js";
import { holdersOf, listAll, policiesOf } from "./principals.js";
import { referencesView } from "./references.js";

/**
 * Returns a step that also succeeds if its target is already gone.
 * @param {string} label
 * @param {Call} call
 * @returns {Step}
 */
function removal(label, call) {
  const send = () =>
    call.send().catch((error) => {
      if (!hasCode(error, "NoSuchEntity")) throw error;
    });
  return { label, command: call.command, send };
}

/**
 * @param {string} noun
 * @param {string} name
 * @param {Step[]} preparations
 * @param {Call} deletion
 * @param {...Child} warnings
 */
async function confirmDeletion(noun, name, preparations, deletion, ...warnings) {
  const last = removal(`Delete the ${noun} ${name}`, deletion);
  const plan = new Plan(() => [...preparations, last]);
  plan.render();
  // The deletion is tried first, so that a caller who may not delete removes nothing else.
  const onSubmit = (/** @type {AbortSignal} */ signal) =>
    last.send().catch((error) => {
      if (!hasCode(error, "DeleteConflict")) throw error;
      return plan.run(signal);
    });
  const title = `Delete ${noun}`;
  const deleted = await formDialog(
    { title, submit: title, danger: true, typeToConfirm: name, onSubmit },
    h("p", {}, "These steps apply in every region, and cannot be undone."),
    warnings,
    plan.element,
    commandsOf(() => plan.remaining()),
  );
  if (deleted) toast(`The ${noun} was deleted.`);
  else if (plan.remaining().length < plan.steps().length) await refresh();
  return deleted;
}

/** @param {string} reason */
async function refuse(reason) {
  await infoDialog({ title: "This cannot be deleted now" }, h("p", { class: "break" }, reason));
  return false;
}

/**
 * @param {Identity} identity
 * @param {string} arn
 */
export async function deleteIdentity(identity, arn) {
  const { kind, name } = identity;
  if (isSignedIn(identity))
    return refuse(`You are signed in as ${name}. Sign in as another administrator first.`);
  const owner = { [`${kind}Name`]: name };
  /** @type {(operation: string, list: string, member: string) => Promise<string[]>} */
  const names = async (operation, list, member) =>
    (await listAll(operation, list, owner)).map((row) => xmlText(row, member));
  const [accessKeys, groups, members, policies] = await Promise.all([
    kind === "User" ? names("ListAccessKeys", "AccessKeyMetadata", "AccessKeyId") : [],
    kind === "User" ? names("ListGroupsForUser", "Groups", "GroupName") : [],
    kind === "Group" ? names("GetGroup", "Users", "UserName") : [],
    policiesOf(identity),
  ]);
  if (members.some((member) => isSignedIn({ kind: "User", name: member }))) {
    return refuse(`Your own permissions may depend on ${name}. Remove yourself from the group first.`);
  }
  /** @type {(UserName: string, GroupName: string) => Step} */
  const leave = (UserName, GroupName) =>
    removal(`Remove ${UserName} from ${GroupName}`, iamCall("RemoveUserFromGroup", { GroupName, UserName }));
  const preparations = [
    ...accessKeys.map((AccessKeyId) =>
      removal(`Delete the access key ${AccessKeyId}`, iamCall("DeleteAccessKey", { ...owner, AccessKeyId })),
    ),
    ...groups.map((group) => leave(name, group)),
    ...members.map((member) => leave(member, name)),
    ...policies
      .filter((policy) => !policy.group)
      .map((policy) =>
        removal(
          `${policy.arn ? "Detach the" : "Delete the inline"} policy ${policy.name}`,
          policyRemoval(identity, policy),
        ),
      ),
  ];
  const sessions = `Sessions of other roles that ${name} has assumed stay valid for up to 12 hours.`;
  const search = new AbortController();
  const warnings = kind !== "Group" && [referencesView(arn, search.signal), sessionsNotice(sessions, arn)];
  try {
    return await confirmDeletion(
      kind.toLowerCase(),
      name,
      preparations,
      iamCall(`Delete${kind}`, owner),
      warnings,
    );
  } finally {
    search.abort();
  }
}

/** @param {string} PolicyArn */
export async function deletePolicy(PolicyArn) {
  const name = PolicyArn.split("/").at(-1) ?? "";
  const [holders, versions] = await Promise.all([holdersOf({ PolicyArn }), unusedVersions(PolicyArn)]);
  // The policy may deny something or be a permissions boundary, so removing it can also give access.
  if (holders.length > 0)
    return refuse(`${name} is in use. Remove it from the identities under “Attached to” first.`);
  const preparations = versions.map((VersionId) =>
    removal(`Delete version ${VersionId}`, iamCall("DeletePolicyVersion", { PolicyArn, VersionId })),
  );
  return confirmDeletion("policy", name, preparations, iamCall("DeletePolicy", { PolicyArn }));
}
