// Finds the key policies and trust policies that name a user or role. No API searches them, so the browser
// reads each.

/** @import { Child } from "../../shared/dom.js" */
import { h } from "../../shared/dom.js";
import { messageOf } from "../../shared/errors.js";
import { count } from "../../shared/format.js";
import { href } from "../../shared/router.js";
import { button, load, notice } from "../../shared/ui.js";
import { kms, regions, xmlText } from "../api.js";
import { settle } from "../keys/calls.js";
import { regionLink } from "../keys/parts.js";
import { principalsOf } from "../keys/policy-text.js";
import { documentAt, listAll } from "./principals.js";

/** Each key costs an audited call, so a region's keys are read in batches. */
const BATCH_KEYS = 200;
const CONCURRENT_CALLS = 4;

/**
 * Whether a policy names a user or role, or one of the role's sessions.
 * @param {string} policy
 * @param {string} arn
 */
function isNamedIn(policy, arn) {
  const sessions = arn.replace(/:iam::(\d+):role\/(?:.*\/)?(.+)/, ":sts::$1:assumed-role/$2");
  return principalsOf(policy).some(
    (name) => name === arn || (sessions !== arn && name.startsWith(`${sessions}/`)),
  );
}

/**
 * @param {string} title
 * @param {Child[]} links
 * @param {Child} [advice]
 */
function referencesNotice(title, links, advice) {
  const text =
    "After the deletion, such a policy cannot be saved until the deleted principal is removed from it.";
  const list = h(
    "ul",
    {},
    links.map((link) => h("li", {}, link)),
  );
  return links.length > 0 && notice("warning", title, list, h("p", {}, text, advice));
}

/**
 * @param {string} arn
 * @param {string} region
 * @param {AbortSignal} signal
 */
function keyReferences(arn, region, signal) {
  /** @type {string[]} */
  const found = [];
  let [read, unread] = [0, 0];
  /** @type {string | undefined} */
  let Marker;
  const view = load(async () => {
    const { value: listed, error } = await settle(
      kms("ListKeys", { Limit: BATCH_KEYS, Marker }, { region, signal }),
    );
    const waiting = listed?.Keys ?? [];
    const work = async () => {
      for (let key = waiting.pop(); key && !signal.aborted; key = waiting.pop()) {
        const { value } = await settle(kms("GetKeyPolicy", { KeyId: key.KeyId }, { region, signal }));
        if (value) read += 1;
        else unread += 1;
        if (value && isNamedIn(value.Policy, arn)) found.push(key.KeyId);
      }
    };
    await Promise.all(Array.from({ length: CONCURRENT_CALLS }, work));
    if (listed) Marker = listed.NextMarker;

    const more = Marker && button("Check more keys", () => view.reload(), { small: true });
    return [
      referencesNotice(
        `Key policies in ${region} name this identity`,
        found.sort().map((id) => regionLink(region, href(["keys", id, "policy"]), id)),
        " If nobody else may change it, only an operator can recover the key.",
      ),
      h(
        "p",
        { class: "muted" },
        `Checked ${count(read, "key policy", "key policies")} in ${region}. `,
        unread > 0 && `${unread} could not be read. `,
        error && `The keys could not be listed: ${messageOf(error)} `,
        more,
      ),
    ];
  });
  return view;
}

/** @param {string} arn */
async function trustReferences(arn) {
  const { value: roles, error } = await settle(listAll("ListRoles", "Roles"));
  if (error)
    return h("p", { class: "muted" }, `The trust policies could not be checked: ${messageOf(error)}`);
  const links = roles
    .filter(
      (role) => xmlText(role, "Arn") !== arn && isNamedIn(documentAt(role, "AssumeRolePolicyDocument"), arn),
    )
    .map((role) => xmlText(role, "RoleName"))
    .map((name) => h("a", { href: href(["identities", "roles", name]) }, name));
  return referencesNotice("The trust policies of these roles name this identity", links);
}

/**
 * Lists the policies of this account that name a user or role, and says what could not be checked.
 * @param {string} arn
 * @param {AbortSignal} signal
 */
export function referencesView(arn, signal) {
  return [regions().map((region) => keyReferences(arn, region, signal)), load(() => trustReferences(arn))];
}
