// Changes to the copies of a multi-Region key in other regions.

/** @import { Child } from "../../shared/dom.js" */
/** @import { Key } from "./calls.js" */
/** @import { Step } from "./plan.js" */
import { ApiError, messageOf, ResolvableError } from "../../shared/errors.js";
import { checkbox } from "../../shared/forms.js";
import { consoleUrl, kms, regions, session } from "../api.js";
import { call, describeKey, hasCode, policyOf, settle } from "./calls.js";
import { regionsOf } from "./model.js";
import { fitPolicy, isSamePolicy } from "./policy-text.js";

/**
 * Returns the ARN of a key's copy.
 * @param {Key} key
 * @param {string} region
 */
export function keyIn(key, region) {
  return key.arn.replace(`:${session().region}:`, `:${region}:`);
}

/**
 * Describes the copy in `region`. A stand-in's description is rejected, because that copy may have changed since.
 * @param {string} KeyId
 * @param {string} [region]
 */
export async function describeCopy(KeyId, region = session().region) {
  const metadata = await describeKey(KeyId, { region });
  if (!metadata.DescribedBy) return metadata;
  throw new ApiError("CopyUnavailable", `${region} does not respond, so the state of its copy is unknown.`);
}

/**
 * Adapts the policy of the copy in `source` to another copy, where statements about the source's ARN would
 * have no effect. A policy that names both copies already distinguishes them.
 * @param {Key} key
 * @param {string} region
 * @param {string} policy
 */
export function policyIn(key, region, policy, source = session().region) {
  const arn = keyIn(key, region);
  return policy.includes(arn) ? policy : policy.replaceAll(keyIn(key, source), arn);
}

/**
 * @param {Key} key
 * @param {string} region
 * @param {string} policy This region's policy.
 * @param {string | undefined} seen The copy's policy as the user saw it. The step fails if that has changed.
 * @param {() => Promise<void>} [showChange] Shows the copy's policy again in that case.
 * @returns {Step}
 */
export function policyStep(key, region, policy, seen, showChange) {
  const KeyId = keyIn(key, region);
  const put = (/** @type {string} */ Policy) => call("PutKeyPolicy", { KeyId, Policy }, region);
  const wanted = policyIn(key, region, policy);
  const send = async () => {
    // A linked replica may already have this region's policy.
    if (seen && !isSamePolicy(await policyOf(KeyId, region), seen, wanted, policy)) {
      await showChange?.();
      const advice = showChange
        ? "Compare it again before you save."
        : "Open this dialog again to compare it.";
      throw new Error(`The policy in ${region} was changed while this dialog was open. ${advice}`);
    }
    return put(fitPolicy(wanted)).send();
  };
  return { label: `Replace the policy in ${region}`, command: put("file://policy.json").command, send };
}

/**
 * Wraps the repetition of a change that this region has made. A linked replica rejects it, but gets the change
 * anyway if this region has the primary.
 * @template {{ send: () => Promise<unknown> }} Change
 * @param {Key} key
 * @param {Change} change
 * @returns {Change}
 */
export function unlessLinked(key, change) {
  const isPrimary = regionsOf(key.metadata)[0] === session().region;
  const send = () =>
    change.send().catch((error) => {
      const isLinked =
        hasCode(error, "UnsupportedOperationException") && messageOf(error).includes(" is linked: ");
      if (!(isPrimary && isLinked)) throw error;
    });
  return { ...change, send };
}

/** @param {Key} key */
export function otherRegionsOf(key) {
  return regionsOf(key.metadata).filter((region) => region !== session().region);
}

/**
 * Returns a checkbox for each other copy, and a function that reads the chosen regions.
 * @param {Key} key
 * @param {string} label The text before the region's name.
 * @param {(region: string) => Child} [hint]
 */
export function otherCopies(key, label, hint) {
  const others = otherRegionsOf(key);
  const boxes = others.map((region) => checkbox(`${label} ${region}`, {}, hint?.(region)));
  return { boxes, chosen: () => others.filter((_, index) => boxes[index]?.input.checked) };
}

/**
 * Throws if the session cannot create aliases in one of these regions, so that a task stops before its first
 * change. Only authentication matters here, so a denial counts as success.
 * @param {string[]} targets
 */
export async function requireSessionIn(targets) {
  const probe = async (/** @type {string} */ region) => {
    const { error } = await settle(kms("ListAliases", { Limit: 1 }, { region }));
    if (error instanceof ResolvableError) throw error;
    if (!hasCode(error, "UnrecognizedClientException")) return;
    const consoles = regions()
      .slice(1)
      .map((other) => `${other} (${consoleUrl(other, "")})`);
    throw new ApiError(
      "UnrecognizedClientException",
      `This session cannot create an alias in ${region}, because ${session().region} is not the account's home region. ` +
        `Nothing has been created. Continue without an alias, or use the console of the region where the account was created: ${consoles.join(" or ")}.`,
    );
  };
  await Promise.all(targets.map(probe));
}
