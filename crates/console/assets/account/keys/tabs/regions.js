// The Regions tab: a multi-Region key's copies side by side, replication, and moving the primary.

/** @import { KeyMetadata } from "../../../../types/kms.js" */
/** @import { Child } from "../../../shared/dom.js" */
/** @import { Key } from "../calls.js" */
/** @import { Tab } from "../key.js" */
import { formDialog, infoDialog } from "../../../shared/dialog.js";
import { fill, h } from "../../../shared/dom.js";
import { checkbox, field, select } from "../../../shared/forms.js";
import { diffView, formatPolicy } from "../../../shared/policy-diff.js";
import { href, refresh } from "../../../shared/router.js";
import { table } from "../../../shared/table.js";
import { badge, button, card, codeBlock, errorView, load, notice, toast } from "../../../shared/ui.js";
import { regions } from "../../api.js";
import { aliasesOf, call, commandsOf, confirmChange, policyOf, settle, tagsOf } from "../calls.js";
import { describeCopy, keyIn, policyIn, requireSessionIn } from "../copies.js";
import { regionsOf } from "../model.js";
import { chips, lastUse, none, regionLink, shortId, stateBadge } from "../parts.js";
import { aliasStep, Plan, replicaStep } from "../plan.js";
import { fitPolicy, withoutDeleted } from "../policy-text.js";
import { alignCopies } from "./align-copies.js";
import { copiesDiagram } from "./copies-diagram.js";

/**
 * Starts to read one copy. Each property is a call of its own, which can fail or be slow by itself.
 * @param {string} KeyId
 * @param {string} region
 */
function readCopy(KeyId, region) {
  return {
    region,
    metadata: describeCopy(KeyId, region),
    aliases: aliasesOf(KeyId, { region }),
    policy: policyOf(KeyId, region),
    tags: tagsOf(KeyId, region),
  };
}

/** @typedef {ReturnType<typeof readCopy>} Copy */
/** @typedef {{ label: string, cell: (copy: Copy) => Child }} Property */

/**
 * Returns the rows of the comparison. A replica's cell is marked if it differs from the primary's.
 * @param {Key} key
 * @param {Copy} primary
 * @returns {Property[]}
 */
function properties(key, primary) {
  /**
   * @template T
   * @param {string} label
   * @param {(copy: Copy) => Promise<T>} read
   * @param {(value: T, copy: Copy, primaryValue: T | undefined) => Child} render
   * @returns {Property}
   */
  function compared(label, read, render) {
    /** @param {Copy} copy */
    const cell = async (copy) => {
      const { value, error } = await settle(read(copy));
      if (error) return errorView(error, { compact: true, retry: refresh });
      const shown = h("div", { class: "compared" }, render(value, copy, undefined));
      // A silent primary must not delay the replicas' own values.
      settle(read(primary)).then(({ value: expected }) => {
        if (copy === primary || expected === undefined) return;
        const differs = JSON.stringify(value) !== JSON.stringify(expected);
        fill(shown, render(value, copy, expected), differs && badge("Differs", "warning"));
      });
      return shown;
    };
    return { label, cell: (copy) => load(() => cell(copy), { compact: true }) };
  }

  /** @type {(policy: string, copy: Copy, expected: string | undefined) => Child} */
  const policyCell = (policy, { region }, expected) => {
    if (policy === expected) return "Same as the primary's";
    if (expected === undefined) return regionLink(region, href(["keys", key.KeyId, "policy"]), "View policy");
    const title = `Key policy: from ${primary.region} to ${region}`;
    return button("Compare", () => infoDialog({ title, wide: true }, diffView(expected, policy)), {
      small: true,
    });
  };
  /** @type {(read: (metadata: KeyMetadata) => string | undefined) => (copy: Copy) => Promise<string>} */
  const described = (read) => async (copy) => read(await copy.metadata) ?? "";
  return [
    { label: "Role", cell: (copy) => (copy === primary ? h("strong", {}, "Primary") : "Replica") },
    compared(
      "State",
      described((metadata) => metadata.KeyState),
      stateBadge,
    ),
    compared("Aliases", (copy) => copy.aliases, chips),
    compared(
      "Key policy",
      async (copy) => formatPolicy(policyIn(key, primary.region, await copy.policy, copy.region)),
      policyCell,
    ),
    compared(
      "Tags",
      async (copy) => (await copy.tags).map((tag) => `${tag.TagKey} = ${tag.TagValue}`),
      chips,
    ),
    compared(
      "Description",
      described((metadata) => metadata.Description),
      (text) => (text ? h("span", { class: "one-line" }, text) : none()),
    ),
    ...(key.metadata?.CurrentKeyMaterialId
      ? [
          compared(
            "Current material",
            described((metadata) => metadata.CurrentKeyMaterialId),
            (id) => (id ? shortId(id, "key material ID") : none()),
          ),
        ]
      : []),
    { label: "Last use", cell: ({ region }) => load(() => lastUse(key.KeyId, region), { compact: true }) },
    {
      label: "Console",
      cell: ({ region }) => regionLink(region, href(["keys", key.KeyId]), `Open in ${region}`),
    },
  ];
}

/** @type {Tab} */
export function regionsTab(key) {
  const copies = regionsOf(key.metadata).map((region) => readCopy(key.KeyId, region));
  const [primary, ...replicas] = copies;
  if (!primary) return undefined;
  const free = regions().filter((region) => !copies.some((copy) => copy.region === region));
  const actions = [
    replicas.length > 0 && button("Change primary region", () => movePrimary(key, primary, replicas)),
    free.length > 0 && button("Create replica", () => replicate(key, primary, free), { icon: "plus" }),
  ];
  const description = "Every copy has the same key ID and the same key material.";
  return h(
    "div",
    { class: "stack" },
    card(
      { title: "Regions", description, actions },
      copiesDiagram(primary, replicas),
      replicas.length === 0 &&
        notice("warning", "This key has no replica", `It cannot be used while ${primary.region} is down.`),
    ),
    card(
      {
        title: "Comparison",
        description:
          "Each copy has its own state, aliases, policy and tags, unless an operator has linked the key. " +
          "Regions that stand in for each other share the last use.",
        actions: replicas.length > 0 && button("Apply to all regions", () => alignCopies(key)),
        flush: true,
      },
      h(
        "div",
        { class: "comparison" },
        table({
          label: "Copies of the key",
          rows: properties(key, primary),
          columns: [
            { label: "Property", cell: (row) => row.label, class: "nowrap" },
            ...copies.map((copy) => ({
              label: copy.region,
              cell: (/** @type {Property} */ row) => row.cell(copy),
            })),
          ],
        }),
      ),
    ),
    replicas.length > 0 &&
      card(
        {
          title: "Keep the copies the same",
          description:
            "After an operator runs this command, the replicas follow the primary's policy, aliases, tags and enabled state.",
        },
        codeBlock(`kmsctl --context ${primary.region} replication link ${keyIn(key, primary.region)}`, {
          label: "link command",
        }),
      ),
    commandsOf(() => copies.map(({ region }) => call("DescribeKey", { KeyId: key.KeyId }, region))),
  );
}

/**
 * @param {Key} key
 * @param {Copy} primary
 * @param {string[]} free The regions that have no copy.
 */
async function replicate(key, primary, free) {
  const [metadata, aliases, policy, tags] = await Promise.all([
    settle(primary.metadata),
    settle(primary.aliases),
    settle(primary.policy),
    settle(primary.tags),
  ]);
  const region = select(free, {});
  /** @type {(label: string, source: { error?: Error }, hint?: string) => ReturnType<typeof checkbox>} */
  const option = (label, { error }, hint) =>
    checkbox(
      label,
      { checked: !error, disabled: Boolean(error) },
      error ? "You cannot read this from the primary." : hint,
    );
  const copy = {
    policy: option("Copy the key policy", policy, "Otherwise the account's IAM policies alone decide."),
    aliases: option("Copy the aliases", aliases),
    tags: option("Copy the tags", tags),
  };
  let latestPolicy = policy.value ?? "";
  const plan = new Plan(() => {
    const target = region.value;
    const given = {
      Description: metadata.value?.Description,
      Policy: copy.policy.input.checked
        ? fitPolicy(policyIn(key, target, latestPolicy, primary.region))
        : undefined,
      Tags: copy.tags.input.checked ? tags.value : undefined,
    };
    const names = copy.aliases.input.checked ? (aliases.value ?? []) : [];
    return [
      replicaStep(key.KeyId, target, given, primary.region),
      ...names.map((name) => aliasStep(key.id, name, target)),
    ];
  });
  const onSubmit = async (/** @type {AbortSignal} */ signal) => {
    if (copy.aliases.input.checked && aliases.value?.length) await requireSessionIn([region.value]);
    // The replica must not get access that the primary has revoked since this tab was opened.
    if (copy.policy.input.checked) latestPolicy = withoutDeleted(await policyOf(key.KeyId, primary.region));
    await plan.run(signal);
  };
  const created = await formDialog(
    { title: "Create replica", submit: "Create replica", onSubmit },
    field("Region", region),
    Object.values(copy),
    key.metadata?.Origin === "EXTERNAL" &&
      notice(
        "info",
        "Imported material is not replicated",
        "Import the same material in the replica's region.",
      ),
    plan.element,
    commandsOf(() => plan.remaining()),
  );
  if (created) toast(`The replica in ${region.value} was created.`);
  // A canceled dialog may have created the replica and failed on an alias.
  if (plan.element.hasChildNodes()) refresh();
}

/**
 * @param {Key} key
 * @param {Copy} primary
 * @param {Copy[]} replicas
 */
async function movePrimary(key, primary, replicas) {
  const region = select(
    replicas.map((replica) => replica.region),
    {},
  );
  const moved = await confirmChange(
    {
      title: "Change primary region",
      submit: "Change primary region",
      done: "The primary region was changed.",
    },
    () => [call("UpdatePrimaryRegion", { KeyId: key.KeyId, PrimaryRegion: region.value }, primary.region)],
    h(
      "p",
      {},
      `The copy in ${primary.region} becomes a replica. Both regions must be up, and the key stays usable.`,
    ),
    field("New primary region", region),
  );
  if (moved) refresh();
}
