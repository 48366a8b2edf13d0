// Lists what descends from a leaked access key, and lets an operator revoke it all.

/** @import { Descendant, Region } from "../../types/operator.js" */
/** @import { Page } from "../shared/router.js" */
/** @import { Column } from "../shared/table.js" */
import { toLocalTime } from "../shared/audit.js";
import { formDialog } from "../shared/dialog.js";
import { h } from "../shared/dom.js";
import { checkbox, field, input } from "../shared/forms.js";
import { href, navigate } from "../shared/router.js";
import { table } from "../shared/table.js";
import { badge, button, card, command, load, page, toast } from "../shared/ui.js";
import { kmsctl, read } from "./api.js";
import { anyRegion } from "./audit.js";
import { change, readOnlyNotice } from "./change.js";
import { ACTIVITY_COLUMNS, activityExport, incompleteNotice, lines } from "./parts/activity.js";
import { isOperator } from "./role.js";
import { completeStatus } from "./status.js";

/** @typedef {{ AccessKeyId: string, Since?: string }} Leak */

const EXPORTED_MEMBERS = ["Kind", "Id", "Principal", "From", "CreationDate", "Status"];

/** @type {Column<Descendant>[]} */
const COLUMNS = [
  {
    label: "Credential or change",
    class: "wide",
    cell: (row) => [
      h("div", { class: "break" }, `${row.Kind} `, h("span", { class: "mono" }, row.Id)),
      h("div", { class: "small muted break" }, row.Principal),
      row.From && h("div", { class: "small muted break" }, `made with ${row.From}`),
    ],
  },
  {
    label: "Status",
    cell: ({ Status }) => badge(Status, ["Blocked", "Ended"].includes(Status) ? "ok" : "warning"),
  },
  ...ACTIVITY_COLUMNS,
  { label: "Resources", cell: (row) => lines(row.Resources) },
];

/** @type {Page} */
export async function leakPage({ query }) {
  const region = anyRegion(await completeStatus());
  const AccessKeyId = query.get("access-key") ?? "";
  const control = input({
    value: AccessKeyId,
    required: true,
    pattern: "\\s*AKIA\\w{16}\\s*",
    placeholder: "AKIA…",
  });
  const since = input({ type: "datetime-local", step: 1, value: toLocalTime(query.get("from")) });
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const from = since.value && new Date(since.value).toISOString();
    navigate(href(["audit-leak"], { "access-key": control.value.trim(), from }));
  };
  const form = h(
    "form",
    { class: "criteria", role: "search", onsubmit },
    field("Access key ID", control),
    field("Leaked at", since, { optional: true }),
    h("div", { class: "row" }, h("button", { class: "button primary" }, "Trace")),
  );

  const Since = since.value ? new Date(since.value).toISOString() : undefined;
  const subtitle = "The sessions, access keys and grants that descend from an access key, and what they did.";
  return page(
    { title: "Leaked access key", subtitle },
    readOnlyNotice(),
    card({}, form),
    AccessKeyId && report(region, { AccessKeyId, Since }),
  );
}

/**
 * @param {Region} region
 * @param {Leak} leak
 * @param {...(string | false)} options
 */
function commandOf(region, { AccessKeyId, Since }, ...options) {
  return kmsctl(region, "access-keys", "revoke", AccessKeyId, Since && `--since=${Since}`, ...options);
}

/**
 * @param {Region} region
 * @param {Leak} leak
 */
function report(region, leak) {
  const view = load(async () => {
    const { Descendants: rows, Gaps } = await read(region, "TraceAccessKey", leak);
    return [
      incompleteNotice(Gaps),
      card(
        {
          title: "Descendants",
          description: "Revoking leaves the rows marked Review as they are. Undo those changes yourself.",
          actions: activityExport("Descendants", EXPORTED_MEMBERS, rows, Gaps),
          flush: true,
        },
        table({ label: "Descendants", columns: COLUMNS, rows }),
        h("div", { class: "card-footer" }, command(commandOf(region, leak, "--dry-run"))),
      ),
    ];
  });

  // The button does not wait for the report, which can take minutes.
  const revoke = async () => {
    if (await revokeDialog(region, leak)) await view.reload();
  };
  return [
    isOperator() && h("div", { class: "row" }, button("Revoke this key", revoke, { kind: "danger" })),
    view,
  ];
}

/**
 * @param {Region} region
 * @param {Leak} leak
 */
function revokeDialog(region, leak) {
  const reason = input({ required: true, maxlength: 256, placeholder: "INC-4211" });
  const descendants = checkbox(
    "Also revoke the access keys and grants that descend from it",
    {},
    "Applications that use them will be rejected. A revoked grant cannot be restored.",
  );
  const line = () =>
    commandOf(region, leak, `--reason=${reason.value}`, descendants.input.checked && "--yes");
  const onSubmit = async () => {
    const revocation = { ...leak, Reason: reason.value, WithDescendants: descendants.input.checked };
    const { Gaps } = await change(region, "RevokeAccessKey", revocation, line());
    if (Gaps.length > 0) toast(`${leak.AccessKeyId} is blocked, but ${Gaps.join("; ")}.`, "danger");
    else toast(`${leak.AccessKeyId} is blocked in every region.`);
  };
  return formDialog(
    { title: "Revoke a leaked access key", submit: "Revoke", danger: true, onSubmit },
    h("p", {}, `Every region will reject ${leak.AccessKeyId} and the sessions that it started.`),
    field("Reason", reason, { hint: "The audit trail records it." }),
    descendants,
    command(line),
  );
}
