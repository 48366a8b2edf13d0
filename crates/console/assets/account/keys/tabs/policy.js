// The Key policy tab: the statements, the editor, and the review of a change.

/** @import { Child } from "../../../shared/dom.js" */
/** @import { Key } from "../calls.js" */
/** @import { Tab } from "../key.js" */
import { formDialog } from "../../../shared/dialog.js";
import { fill, h } from "../../../shared/dom.js";
import { ApiError } from "../../../shared/errors.js";
import { checkbox, field, form } from "../../../shared/forms.js";
import { badge, button, card, codeBlock, command, load, notice, toast } from "../../../shared/ui.js";
import { awsCommand, iam, kms, xmlList, xmlText } from "../../api.js";
import { policyOf } from "../calls.js";
import { wideFact } from "../parts.js";
import { fitPolicy, formatPolicy, requireJson } from "../policy-text.js";
import { diffView, policyEditor, statementsTable } from "../policy-views.js";

/** @type {Tab} */
export async function policyTab(key) {
  const panel = h("div", { class: "stack" });

  /** @param {string} policy */
  function view(policy) {
    const edit = button("Edit policy", () => editor(policy), { icon: "edit" });
    fill(
      panel,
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
    const stored = { policy };
    const text = policyEditor(formatPolicy(policy));
    const reviewAndSave = async () => {
      if (!(await review(key, stored, text.value))) return;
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
    const cancel = button("Cancel", () => view(stored.policy).focus());
    fill(
      panel,
      card(
        { title: "Edit key policy" },
        form(
          { submit: "Review changes", onSubmit, secondary: cancel },
          field("Policy document", text, {
            hint: "Nothing is saved until you have reviewed the differences.",
          }),
        ),
      ),
    );
    text.setSelectionRange(0, 0);
    text.focus();
  }

  view(await policyOf(key.KeyId));
  return panel;
}

/**
 * Shows a change and saves it. Resolves to whether it was saved.
 * @param {Key} key
 * @param {{ policy: string }} stored The policy that the change is based on. It is updated if that is stale.
 * @param {string} policy
 */
function review(key, stored, policy) {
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

  const onSubmit = async () => {
    // PutKeyPolicy has no precondition, so this narrows the time in which it can overwrite another change.
    const current = await policyOf(key.KeyId);
    if (current !== stored.policy) {
      stored.policy = current;
      fill(differences, diffView(current, policy));
      throw new Error("The policy was changed while you were editing it. Review the updated differences.");
    }
    try {
      await kms("PutKeyPolicy", input(fitPolicy(policy)));
    } catch (error) {
      if (
        error instanceof ApiError &&
        error.message.includes("will not allow you to update the key policy")
      ) {
        fill(lockout, lockoutWarning(bypass));
        throw new Error("The policy was not saved, because it fails the lockout check.");
      }
      throw error;
    }
  };
  return formDialog(
    { title: "Review policy changes", submit: "Save policy", wide: true, onSubmit },
    differences,
    wideFact(
      "Policy check",
      load(() => findings(policy), { compact: true }),
    ),
    lockout,
    command(() => awsCommand("PutKeyPolicy", input("file://policy.json"))),
  );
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

/**
 * Lists the statements that are invalid, or valid but without effect.
 * @param {string} policy
 * @returns {Promise<Child>}
 */
async function findings(policy) {
  const result = await iam("CheckCustomPolicy", { PolicyDocument: fitPolicy(policy), PolicyType: "key" });
  const found = xmlList(result, "Findings").map((finding) => {
    const statement = xmlText(finding, "Statement");
    const place = statement ? `Statement ${statement}` : "Policy";
    return h("div", { class: "finding" }, badge(place, "warning"), h("div", {}, xmlText(finding, "Message")));
  });
  return found.length > 0 ? h("div", { class: "stack tight" }, found) : badge("No problems found", "ok");
}
