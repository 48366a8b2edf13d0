// The Aliases and Tags tabs.

/** @import { AliasListEntry, Tag } from "../../../../types/kms.js" */
/** @import { Column } from "../../../shared/table.js" */
/** @import { Key } from "../calls.js" */
/** @import { Tab } from "../key.js" */
import { h } from "../../../shared/dom.js";
import { field, input, pairsEditor } from "../../../shared/forms.js";
import { refresh } from "../../../shared/router.js";
import { pagedTable, table } from "../../../shared/table.js";
import { button, card, command, copyButton, empty, load, time } from "../../../shared/ui.js";
import { awsCommand, kms } from "../../api.js";
import { call, confirmChange, PAGE_ROWS, tagsOf } from "../calls.js";
import { fullAlias } from "../model.js";
import { ALIAS_HINT, aliasInput, none, toTags } from "../parts.js";

/** @param {Key} key */
function createAlias(key) {
  const name = aliasInput(true);
  return confirmChange(
    { title: "Create alias", submit: "Create alias", done: "The alias was created." },
    () => [call("CreateAlias", { AliasName: fullAlias(name.value), TargetKeyId: key.KeyId })],
    field("Alias", name, { hint: ALIAS_HINT }),
  );
}

/** @param {string} AliasName */
function moveAlias(AliasName) {
  const target = input({ required: true });
  return confirmChange(
    { title: "Move alias to another key", submit: "Move alias", done: "The alias was moved." },
    () => [call("UpdateAlias", { AliasName, TargetKeyId: target.value.trim() })],
    h(
      "p",
      {},
      "Applications that use ",
      h("strong", { class: "break" }, AliasName),
      " switch to the other key at once.",
    ),
    field("ID or ARN of the other key", target, {
      hint: "It must have the same type and usage as this key.",
    }),
  );
}

/** @param {string} AliasName */
function deleteAlias(AliasName) {
  return confirmChange(
    { title: "Delete alias", submit: "Delete alias", done: "The alias was deleted.", danger: true },
    () => [call("DeleteAlias", { AliasName })],
    h(
      "p",
      {},
      "Calls that name ",
      h("strong", { class: "break" }, AliasName),
      " will fail. The key is not affected.",
    ),
  );
}

/** @type {Tab} */
export function aliasesTab(key) {
  const { KeyId } = key;
  // The page's title is the first alias, so a change renders the whole page again.
  /** @type {(change: () => Promise<boolean>) => () => Promise<void>} */
  const act = (change) => async () => {
    if (await change()) refresh();
  };
  /** @type {Column<AliasListEntry>[]} */
  const columns = [
    {
      label: "Alias",
      class: "wide",
      cell: (alias) =>
        h("span", { class: "copyable" }, alias.AliasName, copyButton(alias.AliasArn, "alias ARN")),
    },
    { label: "Points to this key since", cell: (alias) => time(alias.LastUpdatedDate), class: "nowrap" },
  ];
  if (!key.readOnly) {
    columns.push({
      label: "Actions",
      class: "actions",
      cell: ({ AliasName }) => [
        button(
          "Move",
          act(() => moveAlias(AliasName)),
          { small: true },
        ),
        " ",
        button(
          "Delete",
          act(() => deleteAlias(AliasName)),
          { small: true },
        ),
      ],
    });
  }
  return h(
    "div",
    { class: "stack" },
    card(
      {
        title: "Aliases",
        description: "An alias is a name that applications can use instead of the key ID, in this region.",
        actions:
          !key.readOnly &&
          button(
            "Create alias",
            act(() => createAlias(key)),
            { icon: "plus" },
          ),
        flush: true,
      },
      pagedTable({
        label: "Aliases",
        columns,
        empty: empty({
          icon: "list",
          title: "No aliases",
          text: "Applications must name this key by its ID or ARN.",
        }),
        fetchPage: async (Marker) => {
          const listed = await kms("ListAliases", { KeyId, Limit: PAGE_ROWS, Marker });
          return { rows: listed.Aliases, next: listed.NextMarker };
        },
      }),
    ),
    command(awsCommand("ListAliases", { KeyId })),
  );
}

/**
 * @param {Key} key
 * @param {Tag[]} tags The key's current tags.
 */
function editTags({ KeyId }, tags) {
  const editor = pairsEditor({
    legend: "Tags",
    keyLabel: "Tag key",
    valueLabel: "Tag value",
    addLabel: "Add tag",
    pairs: tags.map((tag) => [tag.TagKey, tag.TagValue]),
  });
  const calls = () => {
    const wanted = toTags(editor.pairs());
    const Tags = wanted.filter(
      (tag) => !tags.some((old) => old.TagKey === tag.TagKey && old.TagValue === tag.TagValue),
    );
    const TagKeys = tags
      .map((tag) => tag.TagKey)
      .filter((name) => !wanted.some((tag) => tag.TagKey === name));
    // Adding comes first, so that a rejected tag removes nothing.
    return [
      ...(Tags.length > 0 ? [{ label: "Set tags", ...call("TagResource", { KeyId, Tags }) }] : []),
      ...(TagKeys.length > 0 ? [{ label: "Remove tags", ...call("UntagResource", { KeyId, TagKeys }) }] : []),
    ];
  };
  return confirmChange(
    { title: "Edit tags", submit: "Save tags", done: "The tags were saved.", wide: true },
    calls,
    h("p", {}, "Policies can refer to tags, so a change can give or remove access to the key."),
    editor,
  );
}

/** @type {Tab} */
export function tagsTab(key) {
  /** @type {Tag[]} */
  let tags = [];
  const list = load(async () => {
    tags = await tagsOf(key.KeyId);
    return table({
      label: "Tags",
      rows: tags,
      columns: [
        { label: "Tag key", cell: (tag) => h("span", { class: "break" }, tag.TagKey) },
        {
          label: "Tag value",
          cell: (tag) => (tag.TagValue ? h("span", { class: "break" }, tag.TagValue) : none()),
        },
      ],
      empty: empty({
        icon: "list",
        title: "No tags",
        text: "Tags group keys by owner, application or environment.",
      }),
    });
  });
  const edit = async () => {
    await editTags(key, tags);
    // Even a dialog that was canceled may have saved a part of its changes.
    list.reload();
  };
  return h(
    "div",
    { class: "stack" },
    card(
      { title: "Tags", actions: !key.readOnly && button("Edit tags", edit, { icon: "edit" }), flush: true },
      list,
    ),
    command(awsCommand("ListResourceTags", { KeyId: key.KeyId })),
  );
}
