// The pages of one user, group, role or managed policy.

/** @import { Child } from "../../shared/dom.js" */
/** @import { Context } from "../../shared/router.js" */
/** @import { AppliedPolicy, Identity } from "./principals.js" */
import { infoDialog } from "../../shared/dialog.js";
import { h } from "../../shared/dom.js";
import { duration } from "../../shared/format.js";
import { href, navigate, refresh } from "../../shared/router.js";
import { pagedTable, table } from "../../shared/table.js";
import {
  badge,
  button,
  card,
  command,
  copyable,
  facts,
  linkButton,
  load,
  page,
  time,
} from "../../shared/ui.js";
import { awsCommand, iam, xmlChild, xmlList, xmlText } from "../api.js";
import { createAccessKey, deleteAccessKey, toggleAccessKey } from "./access-keys.js";
import { deleteIdentity, deletePolicy } from "./delete.js";
import {
  addMember,
  addToGroup,
  attachPolicy,
  editInlinePolicy,
  editManagedPolicy,
  editTrustPolicy,
  removeMember,
  removePolicy,
} from "./edit.js";
import { kindAt } from "./lists.js";
import { policyView } from "./policy-view.js";
import { documentAt, holdersOf, isBuiltIn, listAll, managedDocument, policiesOf } from "./principals.js";

/**
 * @param {string} segment
 * @param {string} id
 */
function link(segment, id) {
  return h("a", { class: "break", href: href(["identities", segment, id]) }, id.split("/").at(-1));
}

/**
 * @param {string} title
 * @param {() => Promise<Child>} produce
 * @param {...Child} actions
 */
function tableCard(title, produce, ...actions) {
  return card({ title, actions, flush: true }, load(produce));
}

/**
 * A button that renders the page again if its dialog changed something.
 * @param {string} label
 * @param {() => Promise<boolean>} change
 */
function action(label, change) {
  return button(label, async () => (await change()) && refresh(), { small: true });
}

/**
 * @param {string} label
 * @param {string} segment The list to show afterwards.
 * @param {() => Promise<boolean>} remove
 */
function deleteButton(label, segment, remove) {
  return button(label, async () => (await remove()) && navigate(href(["identities", segment])), {
    icon: "trash",
  });
}

/** @param {Context} context */
export async function identityPage({ params: { kind: given, name = "" } }) {
  const { kind, title, segment } = kindAt(given);
  if (kind === "Policy") throw new Error("No page has this address.");
  const input = { [`${kind}Name`]: name };
  const own = xmlChild(await iam(`Get${kind}`, input), kind);
  const boundary = xmlText(own, "PermissionsBoundary/PermissionsBoundaryArn");
  const tags = xmlList(own, "Tags").map((tag) =>
    h("div", {}, `${xmlText(tag, "Key")} = ${xmlText(tag, "Value")}`),
  );
  const identity = { kind, name: xmlText(own, `${kind}Name`) };
  const isRole = kind === "Role";
  const summary = facts([
    ["ARN", copyable(xmlText(own, "Arn"), "ARN")],
    ["Created", time(xmlText(own, "CreateDate"))],
    kind !== "Group" && ["Permissions boundary", boundary && link("policies", boundary)],
    isRole && ["Description", xmlText(own, "Description")],
    isRole && ["Last used", lastUse(xmlChild(own, "RoleLastUsed"))],
    isRole && ["Longest session", duration(Number(xmlText(own, "MaxSessionDuration")))],
    tags.length > 0 && ["Tags", tags],
  ]);
  // A role's calls are recorded under the names of its sessions, so its own events are those that name it.
  const search = isRole
    ? { attribute: "ResourceName", value: xmlText(own, "Arn") }
    : { attribute: "Username", value: name };
  const actions = [
    kind !== "Group" && linkButton("View events", href(["audit"], search), { icon: "activity" }),
    deleteButton(`Delete ${kind.toLowerCase()}`, segment, () =>
      deleteIdentity(identity, xmlText(own, "Arn")),
    ),
  ];
  const trust = documentAt(own, "AssumeRolePolicyDocument");
  return page(
    { title: name, crumbs: [[title, href(["identities", segment])]], badges: badge(kind), actions },
    card({ title: "Summary" }, summary),
    tableCard(
      "Permissions",
      () => policiesTable(identity),
      action("Attach policy", () => attachPolicy(identity)),
      action("Add inline policy", () => editInlinePolicy(identity)),
    ),
    kind === "User" &&
      tableCard(
        "Access keys",
        () => accessKeysTable(name),
        action("Create access key", () => createAccessKey(name)),
      ),
    kind === "User" &&
      tableCard(
        "Groups",
        () => groupsTable(name),
        action("Add to group", () => addToGroup(name)),
      ),
    kind === "Group" &&
      card(
        { title: "Members", actions: action("Add user", () => addMember(name)), flush: true },
        membersTable(name),
      ),
    isRole &&
      card(
        {
          title: "Trust policy",
          description: "The callers that may assume this role.",
          actions: action("Edit trust policy", () => editTrustPolicy(name)),
        },
        policyView(trust, "trust policy"),
      ),
    command(awsCommand(`Get${kind}`, input, { service: "iam" })),
  );
}

/** @param {Element | undefined} use */
function lastUse(use) {
  const date = xmlText(use, "LastUsedDate");
  return date ? [time(date, { relative: true }), ` in ${xmlText(use, "Region")}`] : "No use recorded";
}

/** @param {Identity} identity */
async function policiesTable(identity) {
  const opener = (/** @type {AppliedPolicy} */ { name, read }) => {
    const document = () => load(async () => policyView(await read(), "policy"));
    const onclick = () => infoDialog({ title: name, wide: true }, document());
    return h("button", { type: "button", class: "link break", onclick }, name);
  };
  return table({
    label: "Policies",
    rows: await policiesOf(identity),
    empty: "No policies",
    columns: [
      { label: "Policy", cell: opener },
      { label: "Type", class: "nowrap", cell: ({ arn }) => (arn ? typeOf(arn) : "Inline") },
      { label: "Attached", cell: ({ group }) => (group ? ["Through ", link("groups", group)] : "Directly") },
      {
        label: "Actions",
        class: "actions",
        cell: (policy) =>
          !policy.group && [
            !policy.arn && action("Edit", () => editInlinePolicy(identity, policy)),
            " ",
            action(policy.arn ? "Detach" : "Delete", () => removePolicy(identity, policy)),
          ],
      },
    ],
  });
}

/** @param {string} arn */
function typeOf(arn) {
  return isBuiltIn(arn) ? "AWS managed" : "Customer managed";
}

/** @param {string} UserName */
async function accessKeysTable(UserName) {
  const used = async (/** @type {Element} */ key) => {
    const result = await iam("GetAccessKeyLastUsed", { AccessKeyId: xmlText(key, "AccessKeyId") });
    return lastUse(xmlChild(result, "AccessKeyLastUsed"));
  };
  const status = (/** @type {string} */ text) => badge(text, text === "Active" ? "ok" : "neutral");
  return table({
    label: "Access keys",
    rows: await listAll("ListAccessKeys", "AccessKeyMetadata", { UserName }),
    empty: "No access keys",
    columns: [
      {
        label: "Access key ID",
        class: "nowrap",
        cell: (key) => copyable(xmlText(key, "AccessKeyId"), "access key ID"),
      },
      { label: "Status", cell: (key) => status(xmlText(key, "Status")) },
      { label: "Created", class: "nowrap", cell: (key) => time(xmlText(key, "CreateDate")) },
      { label: "Last used", class: "nowrap", cell: (key) => load(() => used(key), { compact: true }) },
      {
        label: "Actions",
        class: "actions",
        cell: (key) => {
          const target = { UserName, AccessKeyId: xmlText(key, "AccessKeyId") };
          const isActive = xmlText(key, "Status") === "Active";
          return [
            action(isActive ? "Deactivate" : "Activate", () => toggleAccessKey(target, isActive)),
            " ",
            action("Delete", () => deleteAccessKey(target)),
          ];
        },
      },
    ],
  });
}

/** @param {string} UserName */
async function groupsTable(UserName) {
  const groups = await listAll("ListGroupsForUser", "Groups", { UserName });
  return table({
    label: "Groups",
    rows: groups.map((group) => xmlText(group, "GroupName")),
    empty: "Not in any group",
    columns: [
      { label: "Group", cell: (group) => link("groups", group) },
      {
        label: "Actions",
        class: "actions",
        cell: (group) => action("Remove", () => removeMember(group, UserName)),
      },
    ],
  });
}

/** @param {string} GroupName */
function membersTable(GroupName) {
  const cell = (/** @type {Element} */ user) => link("users", xmlText(user, "UserName"));
  const fetchPage = async (/** @type {string | undefined} */ Marker) => {
    const result = await iam("GetGroup", { GroupName, ...(Marker && { Marker }) });
    return { rows: xmlList(result, "Users"), next: xmlText(result, "Marker") || undefined };
  };
  return pagedTable({
    label: "Members",
    empty: "No members",
    columns: [
      { label: "User", cell },
      {
        label: "Actions",
        class: "actions",
        cell: (user) => action("Remove", () => removeMember(GroupName, xmlText(user, "UserName"))),
      },
    ],
    fetchPage,
  });
}

/** @param {Context} context */
export async function policyPage({ params: { arn = "" } }) {
  const policy = xmlChild(await iam("GetPolicy", { PolicyArn: arn }), "Policy");
  const crumbs = [["Policies", href(["identities", "policies"])]];
  const summary = facts([
    ["ARN", copyable(arn, "ARN")],
    ["Description", xmlText(policy, "Description")],
    ["Version", xmlText(policy, "DefaultVersionId")],
    ["Changed", time(xmlText(policy, "UpdateDate"))],
  ]);
  return page(
    {
      title: xmlText(policy, "PolicyName"),
      crumbs,
      badges: badge(typeOf(arn)),
      actions: !isBuiltIn(arn) && deleteButton("Delete policy", "policies", () => deletePolicy(arn)),
    },
    card({ title: "Summary" }, summary),
    card(
      { title: "Document", actions: !isBuiltIn(arn) && action("Edit policy", () => editManagedPolicy(arn)) },
      load(async () => policyView(await managedDocument(arn), "policy")),
    ),
    tableCard("Attached to", () => attachmentsTable(arn)),
    command(awsCommand("GetPolicy", { PolicyArn: arn }, { service: "iam" })),
  );
}

/** @param {string} PolicyArn */
async function attachmentsTable(PolicyArn) {
  const rows = await holdersOf({ PolicyArn });
  return table({
    label: "Attachments",
    rows,
    empty: "Not attached to any identity",
    columns: [
      { label: "Name", cell: ({ kind, name }) => link(`${kind.toLowerCase()}s`, name) },
      { label: "Type", cell: ({ kind }) => kind },
    ],
  });
}
