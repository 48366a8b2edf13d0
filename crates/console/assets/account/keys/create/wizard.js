// The creation wizard. It ends with CreateKey; setup.js makes the calls that need the new key.

/** @import { CreateKeyRequest } from "../../../../types/kms.js" */
/** @import { Child } from "../../../shared/dom.js" */
/** @import { Page } from "../../../shared/router.js" */
import { fill, h } from "../../../shared/dom.js";
import { field, form } from "../../../shared/forms.js";
import { button, card, facts, linkButton, notice, page, steps } from "../../../shared/ui.js";
import { session } from "../../api.js";
import { call, changeSender, commandsOf } from "../calls.js";
import { requireSessionIn } from "../copies.js";
import { fullAlias, labelOf } from "../model.js";
import { chips, KEYS_CRUMB, none } from "../parts.js";
import { fitPolicy, generatePolicy, requireJson } from "../policy-text.js";
import { otherKeysNotice, policyEditor } from "../policy-views.js";
import { loadPartners } from "./placement.js";
import { reportUnfinished, setupSteps, startSetup } from "./setup.js";
import { labelsStep, originStep, permissionsStep, purposeStep } from "./steps.js";

const TITLES = ["Purpose", "Origin and regions", "Alias and tags", "Permissions", "Review"];

/** @type {Page} */
export async function wizardPage({ signal }) {
  const partners = await loadPartners(signal);
  const purpose = purposeStep();
  const origin = originStep(partners);
  const labels = labelsStep();
  /** @type {ReturnType<typeof permissionsStep> | undefined} */
  let permissions;
  const policy = policyEditor("");
  const policyWarning = h("div", { role: "status" });
  const checkPolicy = () => {
    fill(policyWarning, otherKeysNotice(policy.value));
    policyWarning.hidden = !policyWarning.hasChildNodes();
  };
  policy.addEventListener("input", checkPolicy);
  let generated = "";
  const send = changeSender();
  const body = h("div", { class: "stack wizard" });

  /** @returns {CreateKeyRequest} */
  const request = () => ({ ...purpose.kind(), ...origin.values(), ...labels.values() });
  const setup = () => ({
    alias: labels.alias(),
    rotate: origin.rotate(),
    replicas: origin.replicas(),
    imported: request().Origin === "EXTERNAL",
  });

  async function create() {
    requireJson(policy.value);
    const input = { ...request(), Policy: fitPolicy(policy.value) };
    const { KeyMetadata } = await send(call("CreateKey", input));
    if (signal.aborted) reportUnfinished(KeyMetadata.KeyId, setup());
    else startSetup(KeyMetadata.KeyId, setup(), input);
  }

  /** @returns {Child} */
  function review() {
    const key = request();
    const { alias, rotate, imported } = setup();
    const placement = origin.placement();
    const ordinary = placement.regions.length > 1 ? "Ordinary, with copies" : "Single-Region";
    const next = generatePolicy({
      ...purpose.kind(),
      ...(permissions ?? permissionsStep()).values(),
      account: session().account,
      imported,
      multiRegion: key.MultiRegion === true,
    });
    const discardsEdits = next !== generated && policy.value !== generated;
    if (next !== generated) policy.value = next;
    generated = next;
    checkPolicy();
    return [
      facts([
        ["Key spec", key.KeySpec],
        ["Key usage", labelOf(purpose.kind().KeyUsage)],
        ["Origin", labelOf(key.Origin ?? "")],
        ["Regionality", key.MultiRegion ? "Multi-Region" : ordinary],
        ["Regions", chips(placement.regions)],
        ["Automatic rotation", rotate ? "Every 365 days" : "Off"],
        ["Alias", alias ? h("span", { class: "break" }, fullAlias(alias)) : none()],
        ["Description", key.Description ? h("span", { class: "break" }, key.Description) : none()],
        ["Tags", chips(key.Tags?.map((tag) => `${tag.TagKey} = ${tag.TagValue}`) ?? [])],
      ]),
      placement.notice,
      discardsEdits &&
        notice(
          "warning",
          "The policy was generated again",
          "Your changes in earlier steps replaced your edits to it.",
        ),
      field("Key policy", policy, { hint: "You can edit the policy here, and change it at any time later." }),
      policyWarning,
      commandsOf(() => {
        const input = { ...key, Policy: "file://policy.json" };
        return [call("CreateKey", input), ...setupSteps("KEY_ID", setup(), input)];
      }),
    ];
  }

  /** @type {(() => { content: Child, validate?: () => unknown })[]} */
  const stages = [
    () => purpose,
    () => {
      origin.setSpec(purpose.kind().KeySpec);
      return origin;
    },
    () => ({
      content: labels.content,
      validate: async () => {
        labels.validate();
        if (labels.alias()) await requireSessionIn(origin.replicas());
      },
    }),
    () => {
      permissions ??= permissionsStep();
      return permissions;
    },
    () => ({ content: review() }),
  ];

  /** @param {number} index */
  function show(index) {
    const { content, validate } = stages[index]?.() ?? { content: undefined };
    const isLast = index === stages.length - 1;
    const onSubmit = async () => {
      await validate?.();
      if (isLast) await create();
      else show(index + 1);
    };
    const secondary = [
      linkButton("Cancel", KEYS_CRUMB[1], { kind: "quiet" }),
      index > 0 && button("Previous", () => show(index - 1)),
    ];
    fill(
      body,
      steps(TITLES, index),
      card(
        { title: TITLES[index] },
        form({ submit: isLast ? "Create key" : "Next", onSubmit, secondary }, content),
      ),
    );
    const heading = body.querySelector("h2");
    heading?.setAttribute("tabindex", "-1");
    heading?.focus();
  }

  show(0);
  return page({ title: "Create key", crumbs: [KEYS_CRUMB] }, body);
}
