// The lists of users, groups, roles and policies.

/** @import { Context } from "../../shared/router.js" */
/** @import { Column } from "../../shared/table.js" */
import { fill, h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { checkbox, input } from "../../shared/forms.js";
import { href, navigate } from "../../shared/router.js";
import { pagedTable } from "../../shared/table.js";
import { button, card, command, copyable, empty, page, time } from "../../shared/ui.js";
import { awsCommand, xmlText } from "../api.js";
import { create } from "./edit.js";
import { isBuiltIn, listAll } from "./principals.js";

const PAGE_ROWS = 50;
const COLLATOR = new Intl.Collator("en-US", { numeric: true });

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
    { label: "Name", sort: `${kind}Name`, cell: link },
    { label: "ARN", class: "wide", cell: (row) => copyable(xmlText(row, "Arn"), "ARN") },
    isPolicy
      ? {
          label: "Attachments",
          sort: "AttachmentCount",
          class: "number",
          cell: (row) => xmlText(row, "AttachmentCount"),
        }
      : {
          label: "Created",
          sort: "CreateDate",
          class: "nowrap",
          cell: (row) => time(xmlText(row, "CreateDate")),
        },
  ];
  const onlyOwn = checkbox("Hide AWS managed policies", { onchange: () => show() });
  const label = isPolicy || kind === "Role" ? "Filter by name or description" : "Filter by name";
  const text = input({ type: "search", placeholder: label, "aria-label": label, oninput: () => show() });
  const order = { by: `${kind}Name`, descending: false };
  const matches = (/** @type {Element} */ row) =>
    !(onlyOwn.input.checked && isBuiltIn(xmlText(row, "Arn"))) &&
    [`${kind}Name`, "Description"].some((member) =>
      xmlText(row, member).toLowerCase().includes(text.value.trim().toLowerCase()),
    );
  /** @type {Promise<Element[]> | undefined} */
  let all;
  const fetchPage = async (marker = "0") => {
    all ??= listAll(`List${title}`, title).catch((error) => {
      all = undefined;
      throw error;
    });
    const found = (await all).filter(matches).map((row) => ({ row, value: xmlText(row, order.by) }));
    found.sort((a, b) => COLLATOR.compare(a.value, b.value) * (order.descending ? -1 : 1));
    const end = Number(marker) + PAGE_ROWS;
    return {
      rows: found.slice(Number(marker), end).map(({ row }) => row),
      next: end < found.length ? String(end) : undefined,
      total: count(found.length, kind.toLowerCase(), segment),
    };
  };
  const results = h("div", {});
  const show = () => {
    const none = empty({ icon, title: text.value ? `No matching ${segment}` : `No ${segment}` });
    fill(results, pagedTable({ label: title, columns, order, fetchPage, empty: none }));
  };
  const createAndOpen = async () => {
    const id = await create(kind);
    if (id) navigate(href(["identities", segment, id]));
  };
  show();
  return page(
    {
      title,
      subtitle: about,
      actions: button(`Create ${kind.toLowerCase()}`, createAndOpen, { kind: "primary", icon: "plus" }),
    },
    card({ flush: true }, h("div", { class: "toolbar" }, text, isPolicy && onlyOwn), results),
    command(() =>
      awsCommand(`List${title}`, onlyOwn.input.checked ? { Scope: "Local" } : {}, { service: "iam" }),
    ),
  );
}
