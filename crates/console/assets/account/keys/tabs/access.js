// The Check access tab, which simulates a principal's calls on the real key.

/** @import { Tab } from "../key.js" */
import { fill, h } from "../../../shared/dom.js";
import { shellQuote } from "../../../shared/format.js";
import { field, form, pairsEditor } from "../../../shared/forms.js";
import { table } from "../../../shared/table.js";
import { card, command } from "../../../shared/ui.js";
import { session } from "../../api.js";
import { decisionView, simulate } from "../../audit/simulation.js";
import { SYMMETRIC, useActions } from "../model.js";
import { checkboxGroup } from "../parts.js";
import { principalInput, principalSuggestions } from "../principals.js";

const MANAGEMENT_ACTIONS = [
  "GetKeyPolicy",
  "PutKeyPolicy",
  "EnableKey",
  "DisableKey",
  "ScheduleKeyDeletion",
  "CancelKeyDeletion",
  "TagResource",
  "CreateAlias",
  "RevokeGrant",
  "RotateKeyOnDemand",
  "ImportKeyMaterial",
  "ReplicateKey",
];

/** @type {Tab} */
export function accessTab(key) {
  const suggestions = principalSuggestions();
  const principal = principalInput(suggestions, { required: true, value: session().principalArn });
  const usable = useActions(key.kind);
  const use = checkboxGroup("Using the key", usable, usable.slice(0, 2));
  const manage = checkboxGroup("Managing the key", MANAGEMENT_ACTIONS);
  const labels = { keyLabel: "Key", valueLabel: "Value" };
  const encryption = pairsEditor({ legend: "Encryption context", ...labels, addLabel: "Add pair" });
  const conditions = pairsEditor({
    legend: "Other condition keys",
    ...labels,
    addLabel: "Add condition key",
  });
  const actions = () => [...use.values(), ...manage.values()];
  const results = h("div", { class: "decisions", "aria-live": "polite" });

  const onSubmit = async () => {
    fill(results);
    if (actions().length === 0) throw new Error("Choose at least one action.");
    /** @type {[string, string][]} */
    const context = encryption.pairs().map(([name, value]) => [`kms:EncryptionContext:${name}`, value]);
    context.push(...conditions.pairs());
    const request = {
      principal: principal.value.trim(),
      actions: actions().map((action) => `kms:${action}`),
      resource: key.arn,
      context,
    };
    const decisions = table({
      label: "Decisions",
      rows: await simulate(request),
      columns: [
        { label: "Action", cell: (decision) => h("code", {}, decision.action), class: "nowrap" },
        { label: "Decision", cell: decisionView, class: "wide" },
      ],
    });
    fill(results, card({ title: "Decisions", description: request.principal, flush: true }, decisions));
    results.scrollIntoView({ block: "nearest" });
  };
  const equivalent = () => {
    /** @type {(option: string, pairs: [string, string][]) => string[]} */
    const options = (option, pairs) => pairs.flatMap((pair) => [option, pair.join("=")]);
    const words = [key.KeyId, ...actions(), "--as", principal.value.trim()];
    words.push(...options("-e", encryption.pairs()), ...options("--given", conditions.pairs()));
    return `kmsctl policy simulate ${words.map(shellQuote).join(" ")}`;
  };
  return h(
    "div",
    { class: "stack" },
    card(
      {
        title: "Check access",
        description:
          "Simulates calls with the current policies and grants. It does not check whether the key is enabled.",
      },
      form(
        { submit: "Check access", onSubmit },
        field("Principal", principal, { hint: "The ARN of a user or role in this account." }),
        suggestions,
        use.element,
        manage.element,
        h("div", { class: "columns" }, key.kind.KeySpec === SYMMETRIC && encryption, conditions),
        command(equivalent),
      ),
    ),
    results,
  );
}
