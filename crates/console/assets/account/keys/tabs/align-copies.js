// The dialog that gives a key's other copies the policy, aliases, tags and state of this region's copy.

/** @import { Child } from "../../../shared/dom.js" */
/** @import { Key } from "../calls.js" */
/** @import { Step } from "../plan.js" */
import { formDialog, infoDialog } from "../../../shared/dialog.js";
import { h } from "../../../shared/dom.js";
import { messageOf } from "../../../shared/errors.js";
import { checkbox } from "../../../shared/forms.js";
import { diffView } from "../../../shared/policy-diff.js";
import { refresh } from "../../../shared/router.js";
import { notice, toast } from "../../../shared/ui.js";
import { session } from "../../api.js";
import { aliasesOf, call, commandsOf, policyOf, settle, tagsOf } from "../calls.js";
import { describeCopy, keyIn, otherRegionsOf, policyIn, policyStep } from "../copies.js";
import { aliasStep, Plan } from "../plan.js";
import { isSamePolicy, withoutDeleted } from "../policy-text.js";

/**
 * A step that removes one difference. One with a `warning` is made only if the user chooses it.
 * @typedef {Step & { warning?: string, details?: Child }} Change
 */

/**
 * The changes for each property. The policy is last, because it can remove the permission for the others.
 * @type {Record<string, (key: Key, KeyId: string, region: string) => Promise<Change[]>>}
 */
const CHANGES = {
  async state(key, KeyId, region) {
    const [here, there] = await Promise.all([describeCopy(key.KeyId), describeCopy(KeyId, region)]);
    if (here.KeyState === there.KeyState) return [];
    if (![here, there].every(({ KeyState }) => ["Enabled", "Disabled"].includes(KeyState))) {
      throw new Error(
        `It is ${there.KeyState} there and ${here.KeyState} here. Change it on that copy's page.`,
      );
    }
    const verb = here.Enabled ? "Enable" : "Disable";
    const warning = here.Enabled
      ? "Someone may have disabled that copy on purpose."
      : "Calls that use that copy will fail.";
    return [{ label: `${verb} the key in ${region}`, warning, ...call(`${verb}Key`, { KeyId }, region) }];
  },
  async aliases(key, KeyId, region) {
    const [here, there] = await Promise.all([aliasesOf(key.KeyId), aliasesOf(KeyId, { region })]);
    return [
      ...here.filter((alias) => !there.includes(alias)).map((alias) => aliasStep(key.id, alias, region)),
      ...there
        .filter((alias) => !here.includes(alias))
        .map((AliasName) => ({
          label: `Delete ${AliasName} in ${region}`,
          warning: "Calls that name this alias will fail.",
          ...call("DeleteAlias", { AliasName }, region),
        })),
    ];
  },
  async tags(key, KeyId, region) {
    const [here, there] = await Promise.all([tagsOf(key.KeyId), tagsOf(KeyId, region)]);
    const missing = here.filter(
      (tag) => !there.some((old) => old.TagKey === tag.TagKey && old.TagValue === tag.TagValue),
    );
    const extra = there.filter((old) => !here.some((tag) => tag.TagKey === old.TagKey));
    return [
      ...missing.map((tag) => ({
        label: `Set the tag ${tag.TagKey} = ${tag.TagValue} in ${region}`,
        ...call("TagResource", { KeyId, Tags: [tag] }, region),
      })),
      ...extra.map(({ TagKey }) => ({
        label: `Remove the tag ${TagKey} in ${region}`,
        warning: "Policies may refer to this tag.",
        ...call("UntagResource", { KeyId, TagKeys: [TagKey] }, region),
      })),
    ];
  },
  async policy(key, KeyId, region) {
    const [here, there] = await Promise.all([policyOf(key.KeyId), policyOf(KeyId, region)]);
    const wanted = policyIn(key, region, withoutDeleted(here));
    if (isSamePolicy(wanted, withoutDeleted(there))) return [];
    const step = policyStep(key, region, withoutDeleted(here), there);
    const send = async () => {
      if (isSamePolicy(await policyOf(key.KeyId), here)) return step.send();
      throw new Error(
        `The policy in ${session().region} was changed while this dialog was open. Open it again.`,
      );
    };
    return [{ ...step, send, details: diffView(there, wanted) }];
  },
};

/** @param {Key} key */
export async function alignCopies(key) {
  const comparisons = await Promise.all(
    otherRegionsOf(key).flatMap((region) =>
      Object.entries(CHANGES).map(async ([property, compare]) => ({
        problem: `The ${property} in ${region} will not be changed`,
        ...(await settle(compare(key, keyIn(key, region), region))),
      })),
    ),
  );
  const problems = comparisons.flatMap(({ problem, error }) =>
    error ? notice("warning", problem, messageOf(error)) : [],
  );
  const changes = comparisons
    .flatMap(({ value }) => value ?? [])
    .map((change) => ({
      ...change,
      box: checkbox(change.label, { checked: !change.warning }, change.warning),
    }));
  const frame = { title: "Apply to all regions", wide: true };
  if (changes.length === 0) {
    return infoDialog(
      frame,
      problems.length > 0
        ? problems
        : h("p", {}, "All copies have the same policy, aliases, tags and state."),
    );
  }
  const plan = new Plan(() => changes.filter(({ box }) => box.input.checked));
  const onSubmit = (/** @type {AbortSignal} */ signal) => {
    if (plan.steps().length === 0) throw new Error("Choose at least one change.");
    return plan.run(signal);
  };
  const applied = await formDialog(
    { ...frame, submit: "Apply changes", onSubmit },
    h("p", {}, `These changes make the other copies match the one in ${session().region}.`),
    problems,
    changes.map(({ box, details }) => [box, details]),
    plan.element,
    commandsOf(() => plan.remaining()),
  );
  if (applied) toast("The changes were applied.");
  // A canceled dialog may have made some of the changes.
  if (plan.element.hasChildNodes()) await refresh();
}
