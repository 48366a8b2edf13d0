// The lists of users, groups, roles and policies.

/** @import { Context } from "../../shared/router.js" */
/** @import { Column } from "../../shared/table.js" */
import { fill, h } from "../../shared/dom.js";
import { checkbox } from "../../shared/forms.js";
import { href } from "../../shared/router.js";
import { pagedTable } from "../../shared/table.js";
import { card, command, copyable, empty, page, time } from "../../shared/ui.js";
import { awsCommand, iam, xmlList, xmlText } from "../api.js";

const PAGE_ROWS = 50;

/** The kinds of identity, by their name in an address. */
const KINDS = /** @type {const} */ ({
  users: { kind: "User", title: "Users", icon: "user", about: "People and programs that have access keys." },
  groups: { kind: "Group", title: "Groups", icon: "users", about: "Sets of users that share policies." },
  roles: {
    kind: "Role",
    title: "Roles",
    icon: "shield",
    about: "Permissions that callers assume for a session.",
  },
  policies: {
    kind: "Policy",
    title: "Policies",
    icon: "list",
    about: "Permissions that identities can share.",
  },
});

/** @param {string | undefined} segment */
export function kindAt(segment) {
  const found = Object.entries(KINDS).find(([name]) => name === segment);
  if (!found) throw new Error("No page has this address.");
  return { ...found[1], segment: found[0] };
}

/** @param {Context} context */
export function listPage({ params }) {
  const { kind, title, icon, about, segment } = kindAt(params.kind);
  const isPolicy = kind === "Policy";
  const link = (/** @type {Element} */ row) => {
    const name = xmlText(row, `${kind}Name`);
    const address = href(["identities", segment, isPolicy ? xmlText(row, "Arn") : name]);
    return h("a", { class: "break strong", href: address }, name);
  };
  /** @type {Column<Element>[]} */
  const columns = [
    { label: "Name", cell: link },
    { label: "ARN", class: "wide", cell: (row) => copyable(xmlText(row, "Arn"), "ARN") },
    isPolicy
      ? { label: "Attachments", class: "number", cell: (row) => xmlText(row, "AttachmentCount") }
      : { label: "Created", class: "nowrap", cell: (row) => time(xmlText(row, "CreateDate")) },
  ];
  const onlyOwn = checkbox("Hide AWS managed policies", { onchange: () => show() });
  const filter = () => (isPolicy && onlyOwn.input.checked ? { Scope: "Local" } : undefined);
  const fetchPage = async (/** @type {string | undefined} */ Marker) => {
    const result = await iam(`List${title}`, {
      MaxItems: String(PAGE_ROWS),
      ...filter(),
      ...(Marker && { Marker }),
    });
    return { rows: xmlList(result, title), next: xmlText(result, "Marker") || undefined };
  };
  const none = empty({
    icon,
    title: `No ${segment}`,
    text: "Create them with the AWS CLI, Terraform or kmsctl iam.",
  });
  const results = h("div", {});
  const show = () => fill(results, pagedTable({ label: title, columns, fetchPage, empty: none }));
  show();
  return page(
    { title, subtitle: `${about} The console shows them, but does not change them.` },
    card({ flush: true }, isPolicy && h("div", { class: "toolbar" }, onlyOwn), results),
    command(() => awsCommand(`List${title}`, filter() ?? {}, { service: "iam" })),
  );
}
