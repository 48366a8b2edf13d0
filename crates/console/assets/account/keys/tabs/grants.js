// The Grants tab.

/** @import { GrantListEntry } from "../../../../types/kms.js" */
/** @import { Column } from "../../../shared/table.js" */
/** @import { Key } from "../calls.js" */
/** @import { Tab } from "../key.js" */
import { h } from "../../../shared/dom.js";
import { field, input, pairsEditor, select } from "../../../shared/forms.js";
import { pagedTable } from "../../../shared/table.js";
import { button, card, command, empty, time } from "../../../shared/ui.js";
import { awsCommand, kms } from "../../api.js";
import { call, confirmChange, PAGE_ROWS } from "../calls.js";
import { SYMMETRIC, useActions } from "../model.js";
import { checkboxGroup, chips, none, principalName, shortId, toContext, wideFact } from "../parts.js";
import { principalInput, principalSuggestions } from "../principals.js";

/** @param {GrantListEntry} grant */
function constraintView({ Constraints }) {
  const exact = Constraints?.EncryptionContextEquals;
  const pairs = Object.entries(exact ?? Constraints?.EncryptionContextSubset ?? {});
  if (pairs.length === 0) return none("Any");
  return [exact ? "Exactly" : "Includes", chips(pairs.map((pair) => pair.join(" = ")))];
}

/** @type {Tab} */
export function grantsTab(key) {
  const { KeyId } = key;
  const create = button("Create grant", async () => (await createGrant(key)) && grants.reload(), {
    icon: "plus",
  });

  /** @param {GrantListEntry} grant */
  async function revoke(grant) {
    const revoked = await confirmChange(
      { title: "Revoke grant", submit: "Revoke grant", done: "The grant was revoked.", danger: true },
      () => [call("RevokeGrant", { KeyId, GrantId: grant.GrantId })],
      h("p", {}, "The grantee loses these permissions at once, unless a policy or another grant gives them."),
      wideFact("Grantee", grant.GranteePrincipal),
      wideFact("Operations", chips(grant.Operations)),
    );
    if (!revoked) return;
    grants.reload();
    create.focus();
  }

  /** @type {Column<GrantListEntry>[]} */
  const columns = [
    {
      label: "Name and ID",
      cell: (grant) => [
        grant.Name && h("div", { class: "break" }, grant.Name),
        shortId(grant.GrantId, "grant ID"),
      ],
    },
    {
      label: "Grantee",
      cell: (grant) =>
        h(
          "div",
          { class: "wrapping-cell" },
          principalName(grant.GranteePrincipal),
          grant.RetiringPrincipal &&
            h("div", { class: "muted small" }, `Can be retired by ${principalName(grant.RetiringPrincipal)}`),
        ),
    },
    { label: "Operations", cell: (grant) => chips(grant.Operations) },
    { label: "Encryption context", cell: constraintView },
    { label: "Created", cell: (grant) => time(grant.CreationDate, { relative: true }), class: "nowrap" },
  ];
  if (!key.readOnly) {
    columns.push({
      label: "Actions",
      class: "actions",
      cell: (grant) => button("Revoke", () => revoke(grant), { small: true }),
    });
  }
  const grants = pagedTable({
    label: "Grants",
    columns,
    empty: empty({ icon: "users", title: "No grants", text: "Only policies give access to this key." }),
    fetchPage: async (Marker) => {
      const listed = await kms("ListGrants", { KeyId, Limit: PAGE_ROWS, Marker });
      return { rows: listed.Grants, next: listed.NextMarker };
    },
  });
  return h(
    "div",
    { class: "stack" },
    card(
      {
        title: "Grants",
        description: [
          "A grant allows one principal some operations, without a change to the key policy.",
          key.metadata?.PartnerCopies && " This key's grants are copied to its partners.",
        ],
        actions: !key.readOnly && create,
        flush: true,
      },
      grants,
    ),
    command(awsCommand("ListGrants", { KeyId })),
  );
}

/** @param {Key} key */
function createGrant(key) {
  const suggestions = principalSuggestions();
  const grantee = principalInput(suggestions, { required: true });
  const retiring = principalInput(suggestions);
  const name = input({ maxlength: 256 });
  const operations = checkboxGroup("Operations", [...useActions(key.kind), "CreateGrant", "RetireGrant"]);
  const context = pairsEditor({
    legend: "Required encryption context",
    keyLabel: "Key",
    valueLabel: "Value",
    addLabel: "Add pair",
  });
  const match = select(
    [
      ["EncryptionContextSubset", "Must include these pairs"],
      ["EncryptionContextEquals", "Must have exactly these pairs"],
    ],
    {},
  );
  const validate = () => {
    if (operations.values().length === 0) throw new Error("Choose at least one operation.");
    if (match.value === "EncryptionContextEquals" && !toContext(context.pairs())) {
      throw new Error("Add at least one pair. A grant without pairs allows every encryption context.");
    }
  };
  const calls = () => {
    const pairs = toContext(context.pairs());
    return [create(pairs && { [match.value]: pairs })];
  };
  /** @param {GrantListEntry["Constraints"]} Constraints */
  const create = (Constraints) =>
    call("CreateGrant", {
      KeyId: key.KeyId,
      GranteePrincipal: grantee.value.trim(),
      Operations: operations.values(),
      Name: name.value.trim() || undefined,
      RetiringPrincipal: retiring.value.trim() || undefined,
      Constraints,
    });
  return confirmChange(
    { title: "Create grant", submit: "Create grant", done: "The grant was created.", wide: true, validate },
    calls,
    field("Grantee", grantee, { hint: "The ARN of a user, role or account." }),
    operations.element,
    key.kind.KeySpec === SYMMETRIC && [context, field("A request's encryption context", match)],
    h(
      "div",
      { class: "columns" },
      field("Name", name, { optional: true }),
      field("Retiring principal", retiring, { optional: true }),
    ),
    suggestions,
  );
}
