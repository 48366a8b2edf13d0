// The Key policy tab: the statements, the editor, and the review of a change.

/** @import { Child } from "../../../shared/dom.js" */
/** @import { Key } from "../calls.js" */
/** @import { Tab } from "../key.js" */
import { formDialog, infoDialog } from "../../../shared/dialog.js";
import { fill, h } from "../../../shared/dom.js";
import { ApiError } from "../../../shared/errors.js";
import { checkbox, drafts, field, form } from "../../../shared/forms.js";
import { diffView, formatPolicy } from "../../../shared/policy-diff.js";
import { button, card, codeBlock, command, load, notice, toast } from "../../../shared/ui.js";
import { awsCommand, kms, session } from "../../api.js";
import { commandsOf, policyOf } from "../calls.js";
import { keyIn, otherCopies, policyIn, policyStep, unlessLinked } from "../copies.js";
import { wideFact } from "../parts.js";
import { Plan } from "../plan.js";
import { fitPolicy, requireJson, requireUnchanged } from "../policy-text.js";
import {
  deletedPrincipalsNotice,
  draftEditor,
  findings,
  otherKeysNotice,
  statementsTable,
} from "../policy-views.js";

/** @type {Tab} */
export async function policyTab(key) {
  const panel = h("div", { class: "stack" });

  /** @param {string} policy */
  function view(policy) {
    const edit = button("Edit policy", () => editor(policy), { icon: "edit" });
    fill(
      panel,
      otherKeysNotice(policy, key.arn),
      card(
        {
          title: "Key policy",
          description:
            "The key policy decides who can use and manage this key. A Deny overrides every Allow.",
          actions: !key.readOnly && edit,
          flush: true,
        },
        statementsTable(policy),
      ),
      card(
        { title: "Policy document" },
        codeBlock(formatPolicy(policy), { label: "key policy" }),
        command(awsCommand("GetKeyPolicy", { KeyId: key.KeyId })),
      ),
    );
    return edit;
  }

  /** @param {string} policy */
  function editor(policy) {
    const { text, stored, restored, discard } = draftEditor(key.arn, policy);
    const reviewAndSave = async () => {
      if (!(await review(key, stored, text.value))) return;
      discard();
      toast("The key policy was saved.");
      // The new policy may no longer let the caller read it.
      view(await policyOf(key.KeyId).catch(() => text.value)).focus();
    };
    const onSubmit = () => {
      requireJson(text.value);
      if (formatPolicy(text.value) === formatPolicy(stored.policy))
        throw new Error("The policy has no changes.");
      void reviewAndSave();
    };
    const cancel = button("Cancel", async () => {
      discard();
      view(await policyOf(key.KeyId).catch(() => policy)).focus();
    });
    fill(
      panel,
      card(
        { title: "Edit key policy" },
        form(
          { submit: "Review changes", onSubmit, secondary: cancel },
          restored,
          deletedPrincipalsNotice(policy, text),
          field("Policy document", text, {
            hint: "Nothing is saved until you have reviewed the differences.",
          }),
        ),
      ),
    );
    text.setSelectionRange(0, 0);
    text.focus();
  }

  const policy = await policyOf(key.KeyId);
  if (drafts.has(key.arn)) editor(policy);
  else view(policy);
  return panel;
}

/**
 * Shows a change and saves it. Resolves to whether it was saved in this region.
 * @param {Key} key
 * @param {{ policy: string }} stored The policy that the change is based on. It is updated if that is stale.
 * @param {string} policy
 */
export async function review(key, stored, policy) {
  /** The other copies' policies that the dialog has described. @type {Map<string, string>} */
  const seen = new Map();
  /** @type {Map<string, ReturnType<typeof load>>} */
  const statuses = new Map();
  const others = otherCopies(key, "Also replace the policy in", (region) => {
    const describe = async () => {
      const current = await policyOf(keyIn(key, region), region);
      seen.set(region, current);
      return copyStatus(key, region, current, stored.policy, policy);
    };
    statuses.set(region, load(describe, { compact: true }));
    return statuses.get(region);
  });
  /** @param {string} region */
  const saveIn = (region) =>
    policyStep(key, region, policy, seen.get(region), async () => {
      await statuses.get(region)?.reload();
    });
  const plan = new Plan(() => [
    {
      label: `Save the policy in ${session().region}`,
      command: awsCommand("PutKeyPolicy", input("file://policy.json")),
      send: saveHere,
    },
    ...others.chosen().map((region) => unlessLinked(key, saveIn(region))),
  ]);
  let isSaved = false;
  const differences = h("div", {}, diffView(stored.policy, policy));
  const bypass = checkbox("Skip the lockout check and give up my control of this key", {});
  const lockout = h(
    "div",
    {},
    notice(
      "info",
      "Lockout check",
      "Concord saves the policy only if it still lets you change the policy afterwards.",
    ),
  );
  const input = (/** @type {string} */ Policy) => ({
    KeyId: key.KeyId,
    Policy,
    BypassPolicyLockoutSafetyCheck: bypass.input.checked || undefined,
  });

  const saveHere = async () => {
    const showChange = () => fill(differences, diffView(stored.policy, policy));
    requireUnchanged(stored, await policyOf(key.KeyId), policy, showChange);
    try {
      await kms("PutKeyPolicy", input(fitPolicy(policy)));
      isSaved = true;
    } catch (error) {
      if (error instanceof ApiError && error.cause === "POLICY_LOCKOUT") {
        fill(lockout, lockoutWarning(bypass));
        throw new Error("The policy was not saved, because it fails the lockout check.");
      }
      throw error;
    }
  };
  await formDialog(
    {
      title: "Review policy changes",
      submit: "Save policy",
      wide: true,
      onSubmit: (signal) => plan.run(signal),
    },
    differences,
    others.boxes.length > 0 &&
      notice(
        "warning",
        "Other regions keep their own policies",
        h(
          "div",
          { class: "stack tight" },
          h("p", {}, "Unless the key is linked, anyone whom you remove here can still use its other copies."),
          others.boxes,
        ),
      ),
    wideFact(
      "Check of this document",
      load(() => findings(policy, "key", key.arn), { compact: true }),
    ),
    lockout,
    others.boxes.length > 0 && plan.element,
    commandsOf(() => plan.remaining()),
  );
  if (isSaved && plan.remaining().length > 0)
    toast("Some of the chosen regions may still have their old policy. See the Regions tab.", "danger");
  return isSaved;
}

/**
 * Describes what replacing another copy's policy would change there.
 * @param {Key} key
 * @param {string} region
 * @param {string} there The copy's policy.
 * @param {string} before This region's policy before the change.
 * @param {string} after
 */
function copyStatus(key, region, there, before, after) {
  const current = formatPolicy(there);
  const wanted = formatPolicy(policyIn(key, region, after));
  if (current === wanted) return "It already has the new policy.";
  if (current === formatPolicy(policyIn(key, region, before)))
    return "It has the policy that you are replacing.";
  const compare = () => infoDialog({ title: `Changes in ${region}`, wide: true }, diffView(current, wanted));
  return ["It has a different policy, which would be lost. ", button("Compare", compare, { small: true })];
}

/** @param {Child} bypass */
function lockoutWarning(bypass) {
  return notice(
    "warning",
    "This policy would lock you out",
    h(
      "div",
      { class: "stack tight" },
      h(
        "p",
        {},
        "It does not allow you kms:PutKeyPolicy, so you could not undo it. If it allows that to no other " +
          "principal either, only an operator can recover the key, with kmsctl policy reset.",
      ),
      bypass,
    ),
  );
}
