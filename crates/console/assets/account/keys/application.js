// Gives an application a user, a policy for one key, and an access key.

/** @import { Page } from "../../shared/router.js" */
/** @import { Call, Key } from "./calls.js" */
import { infoDialog } from "../../shared/dialog.js";
import { fill, h } from "../../shared/dom.js";
import { messageOf } from "../../shared/errors.js";
import { checkbox, choices, field, form } from "../../shared/forms.js";
import { href } from "../../shared/router.js";
import { button, card, errorView, linkButton, load, notice, page } from "../../shared/ui.js";
import { session, xmlText } from "../api.js";
import { statementIn } from "../audit/reasons.js";
import { simulate } from "../audit/simulation.js";
import { settingsView } from "../identities/access-keys.js";
import { allowing, NAME_HINT, nameInput } from "../identities/edit.js";
import { changeSender, commandsOf, hasCode, iamCall, loadKey, policyOf, settle } from "./calls.js";
import { keyIn, otherRegionsOf } from "./copies.js";
import { labelOf, useActions } from "./model.js";
import { chips, crumbsBelow, formPart, wideFact } from "./parts.js";
import { Plan } from "./plan.js";
import { withoutDeleted } from "./policy-text.js";
import { review } from "./tabs/policy.js";

/** The actions of each half of a key usage. @type {Record<string, RegExp>} */
const PARTIAL_USES = {
  "Encrypt only": /^(Encrypt|ReEncryptTo|GenerateDataKey)/,
  "Decrypt only": /^(Decrypt|ReEncryptFrom)/,
  "Sign only": /^Sign/,
  "Generate MACs only": /^GenerateMac/,
  "Verify only": /^Verify/,
  "Encapsulate only": /^Encapsulate/,
  "Decapsulate only": /^Decapsulate/,
};
const READS = ["DescribeKey", "GetPublicKey"];

/** @param {Key} key */
function permissionChooser({ kind }) {
  const all = useActions(kind);
  const halves = Object.entries(PARTIAL_USES).filter(([, pattern]) =>
    all.some((action) => pattern.test(action)),
  );
  const labels = [labelOf(kind.KeyUsage), ...halves.map(([label]) => label)];
  const shown = h("div", {});
  const onchange = () => fill(shown, chips(actions()));
  const use = choices(
    "What may the application do?",
    labels.map((label) => ({ value: label, label })),
    { onchange },
  );
  const actions = () =>
    all
      .filter((action) => READS.includes(action) || (PARTIAL_USES[use.value]?.test(action) ?? true))
      .map((action) => `kms:${action}`);
  onchange();
  return { content: [use, wideFact("Allowed actions", shown)], actions };
}

/** @type {Page} */
export async function applicationPage({ params, signal }) {
  const key = await loadKey(params.id ?? "", signal);
  if (key.error) throw key.error;
  const name = nameInput("User");
  const permissions = permissionChooser(key);
  const everywhere = checkbox(
    "Include the key's copies in other regions",
    { checked: true },
    "The application can then use all copies, including later ones, while this region is down.",
  );
  const isEverywhere = () => key.metadata?.MultiRegion && everywhere.input.checked;
  const inputs = formPart(
    field("Name of the application's user", name, { hint: NAME_HINT }),
    permissions.content,
    key.metadata?.MultiRegion && everywhere,
  );
  const back = href(["keys", key.KeyId]);
  const send = changeSender();
  /** The result of the latest step. @type {Element | undefined} */
  let result;
  /** @type {(label: string, call: Call<Element>) => import("./plan.js").Step} */
  const step = (label, call) => ({
    label,
    command: call.command,
    send: async () => {
      result = await send(call);
    },
  });
  const plan = new Plan(() => {
    const UserName = name.value;
    const Resource = [isEverywhere() ? keyIn(key, "*") : key.arn];
    const PolicyDocument = allowing({ Action: permissions.actions(), Resource });
    return [
      step("Create the user", iamCall("CreateUser", { UserName })),
      step(
        "Allow the user to use this key",
        iamCall("PutUserPolicy", { UserName, PolicyName: `use-key-${key.id}`, PolicyDocument }),
      ),
      step("Create an access key", iamCall("CreateAccessKey", { UserName })),
    ];
  });
  const onSubmit = async () => {
    inputs.disabled = true;
    const { error } = await settle(plan.run(signal));
    if (signal.aborted) return reportCancellation(name.value, plan, error, result);
    // Once the user exists, another attempt must continue with the same choices.
    inputs.disabled = plan.remaining().length < plan.steps().length;
    if (error) throw error;
    fill(
      body,
      card(
        {
          title: "Settings for the application",
          description:
            "The AWS SDKs and CLI read the AWS variables. Pass KMS_KEY_ID as the KeyId of each call.",
        },
        settingsView(result, { KMS_KEY_ID: key.KeyId }),
      ),
      card(
        { title: "Access check" },
        accessCheck(key, name.value, permissions.actions(), isEverywhere() ? otherRegionsOf(key) : []),
      ),
      h(
        "div",
        { class: "row" },
        linkButton("Done", back, { kind: "primary" }),
        linkButton("View the user", href(["identities", "users", name.value])),
      ),
    );
    body.querySelector("pre")?.focus();
  };
  const body = h(
    "div",
    { class: "stack" },
    card(
      {},
      form(
        { submit: "Give access", onSubmit, secondary: linkButton("Cancel", back, { kind: "quiet" }) },
        inputs,
        plan.element,
        commandsOf(() => plan.remaining()),
      ),
    ),
  );
  return page(
    {
      title: "Give an application access to this key",
      subtitle: "This creates a user, a policy for this key only, and an access key.",
      crumbs: crumbsBelow(key),
    },
    body,
  );
}

/**
 * Tells a user who left the page what it had created by then. An access key is deleted, because nobody has
 * seen its secret.
 * @param {string} UserName
 * @param {Plan} plan
 * @param {Error | undefined} error Why the plan stopped, unless it ran to its end.
 * @param {Element | undefined} result The result of the latest step.
 */
async function reportCancellation(UserName, plan, error, result) {
  const AccessKeyId = xmlText(result, "AccessKey/AccessKeyId");
  const deletion = AccessKeyId
    ? await settle(iamCall("DeleteAccessKey", { UserName, AccessKeyId }).send())
    : undefined;
  const outcome = deletion?.error
    ? notice(
        "danger",
        `The access key ${AccessKeyId} is still active`,
        h("p", {}, `Delete it on the user's page. The console could not: ${messageOf(deletion.error)}`),
      )
    : deletion && h("p", {}, `The access key ${AccessKeyId} has been deleted again.`);
  await infoDialog(
    { title: "Giving access was canceled" },
    h(
      "p",
      { class: "break" },
      `The steps that are done for ${UserName} stay in effect until you undo them on the user's page.`,
    ),
    plan.element,
    outcome,
    error && !hasCode(error, "Canceled") && errorView(error),
    h("div", {}, linkButton("View the user", href(["identities", "users", UserName]))),
  );
}

/**
 * Simulates the user's calls, because its own policy has no effect unless the key policy defers to IAM.
 * @param {Key} key
 * @param {string} name
 * @param {string[]} actions
 * @param {string[]} others
 */
function accessCheck(key, name, actions, others) {
  const arn = `arn:aws:iam::${session().account}:user/${name}`;
  const addToKeyPolicy = async () => {
    const policy = await policyOf(key.KeyId);
    const parsed = JSON.parse(withoutDeleted(policy));
    const added = { Effect: "Allow", Principal: { AWS: arn }, Action: actions, Resource: "*" };
    const next = JSON.stringify({ ...parsed, Statement: [parsed.Statement, added].flat() }, null, 2);
    if (await review(key, { policy }, next)) await view.reload();
  };
  const check = async (/** @type {string} */ region) => {
    const resource = keyIn(key, region);
    const policy = resource === key.arn ? "" : await policyOf(resource, region);
    const decisions = await simulate({ principal: arn, actions, resource, policy });
    const denied = decisions.filter(({ allowed }) => !allowed);
    if (denied.length === 0) return notice("ok", `The policies allow ${name} to use this key in ${region}`);
    // Only an explicit denial names a statement.
    const canAllow = denied.some((row) => !statementIn(row.reason));
    return [
      notice(
        "warning",
        canAllow
          ? "The key policy does not allow these actions yet"
          : "The key policy denies these actions, at least without an encryption context",
        `Region: ${region}`,
        chips(denied.map((row) => row.action)),
      ),
      canAllow && !policy && h("div", {}, button("Add the user to the key policy", addToKeyPolicy)),
    ];
  };
  const view = load(async () => [session().region, ...others].map((region) => load(() => check(region))));
  return view;
}
