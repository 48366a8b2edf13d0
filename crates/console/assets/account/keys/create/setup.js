// The calls that follow CreateKey. The address names the key and the remaining choices, so that a failure,
// a reload or a new sign-in continues with the same key instead of creating another.

/** @import { Page } from "../../../shared/router.js" */
/** @import { ReplicaProperties } from "../plan.js" */
import { h } from "../../../shared/dom.js";
import { field, form } from "../../../shared/forms.js";
import { href, navigate, replaceAddress } from "../../../shared/router.js";
import { button, card, copyable, linkButton, notice, page, toast } from "../../../shared/ui.js";
import { commandsOf, describeKey, policyOf, tagsOf } from "../calls.js";
import { fullAlias } from "../model.js";
import { ALIAS_HINT, aliasInput, KEYS_CRUMB } from "../parts.js";
import { aliasStep, Plan, replicaStep, rotationStep } from "../plan.js";

/** @typedef {{ alias: string, rotate: boolean, replicas: string[], imported: boolean }} Setup */

/**
 * The key that the wizard has just created. Only its steps start without a click, so that a link from
 * elsewhere cannot change a key.
 * @type {{ id: string, properties: ReplicaProperties } | undefined}
 */
let created;

/**
 * @param {string} id
 * @param {Setup} setup
 * @param {ReplicaProperties} properties
 */
export function setupSteps(id, { alias, rotate, replicas }, properties) {
  return [
    ...(alias ? [aliasStep(id, fullAlias(alias))] : []),
    ...(rotate ? [rotationStep(id)] : []),
    ...replicas.flatMap((region) => [
      replicaStep(id, region, properties),
      ...(alias ? [aliasStep(id, fullAlias(alias), region)] : []),
    ]),
  ];
}

/**
 * @param {string} id
 * @param {Setup} setup
 */
function addressOf(id, { alias, rotate, replicas, imported }) {
  const query = {
    alias,
    rotate: rotate ? "yes" : "",
    replicas: replicas.join(),
    import: imported ? "yes" : "",
  };
  return href(["keys", id, "setup"], Object.fromEntries(Object.entries(query).filter(([, value]) => value)));
}

/**
 * Leaves the wizard for the setup of its new key.
 * @param {string} id
 * @param {Setup} setup
 * @param {ReplicaProperties} properties
 */
export function startSetup(id, setup, properties) {
  created = { id, properties };
  navigate(addressOf(id, setup));
}

/**
 * Tells a user who left the wizard while it was creating the key that the key exists.
 * @param {string} id
 * @param {Setup} setup
 */
export function reportUnfinished(id, setup) {
  const link = h("a", { href: addressOf(id, setup) }, "Finish setting it up");
  toast(h("p", {}, `The key ${id} had already been created when you left. `, link), "danger");
}

/**
 * @param {string} id
 * @returns {Promise<ReplicaProperties>}
 */
async function readProperties(id) {
  const [{ Description }, Policy, Tags] = await Promise.all([describeKey(id), policyOf(id), tagsOf(id)]);
  return { Description, Policy, Tags };
}

/** @type {Page} */
export async function setupPage({ params, query, signal }) {
  const id = params.id ?? "";
  const fresh = created?.id === id ? created : undefined;
  created = undefined;
  const replicas = query.get("replicas")?.split(",") ?? [];
  const properties = fresh?.properties ?? (replicas.length > 0 ? await readProperties(id) : {});
  const alias = aliasInput();
  alias.value = query.get("alias") ?? "";
  /** @returns {Setup} */
  const setup = () => ({
    alias: alias.value.trim(),
    rotate: query.has("rotate"),
    replicas,
    imported: query.has("import"),
  });
  const plan = new Plan(() => setupSteps(id, setup(), properties));
  plan.render();
  alias.addEventListener("input", () => plan.render());

  const skip = button("Skip the failed step", () => {
    plan.skipFailed();
    steps.requestSubmit();
  });
  skip.hidden = true;
  const onSubmit = async () => {
    skip.hidden = true;
    if (!signal.aborted) replaceAddress(addressOf(id, setup()));
    try {
      await plan.run();
    } catch (error) {
      skip.hidden = false;
      throw error;
    }
    toast("The key was created.");
    // Replacing the address keeps the Back button from returning to these steps.
    if (!signal.aborted) location.replace(href(setup().imported ? ["keys", id, "import"] : ["keys", id]));
  };
  const steps = form(
    { submit: "Continue", onSubmit, secondary: [skip, linkButton("View the key", href(["keys", id]))] },
    plan.element,
    query.has("alias") && field("Alias", alias, { hint: ALIAS_HINT }),
    commandsOf(() => plan.remaining()),
  );
  // A form can be submitted only once it is in the document.
  if (fresh) setTimeout(() => steps.requestSubmit());
  return page(
    { title: "Finish setting up the key", crumbs: [KEYS_CRUMB] },
    notice(
      "ok",
      "The key exists",
      h("p", {}, "Continuing uses this key, and never creates another."),
      copyable(id, "key ID"),
    ),
    card({ title: "Remaining steps" }, steps),
  );
}
