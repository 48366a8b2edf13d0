// Small elements that the pages for keys share.

/** @import { Tag } from "../../../types/kms.js" */
/** @import { Child } from "../../shared/dom.js" */
/** @import { Key } from "./calls.js" */
import { h } from "../../shared/dom.js";
import { checkbox, input } from "../../shared/forms.js";
import { icon } from "../../shared/icons.js";
import { href } from "../../shared/router.js";
import { badge, copyButton, facts, time } from "../../shared/ui.js";
import { consoleUrl, kms, session } from "../api.js";
import { aliasTitle, STATES } from "./model.js";

/** @type {[string, string]} */
export const KEYS_CRUMB = ["Customer managed keys", href(["keys"])];

/**
 * Shows the state of a key, key material or key store.
 * @param {string} state
 */
export function stateBadge(state) {
  const [label, tone] = STATES[state] ?? [state, "neutral"];
  return badge(label, tone);
}

/** Stands in for an absent value. */
export function none(text = "–") {
  return h("span", { class: "muted" }, text);
}

/**
 * Returns a key's first alias as a title, or else its id.
 * @param {Key} key
 */
export function nameOf(key) {
  return aliasTitle(key.aliases.value?.[0] ?? key.id);
}

/**
 * Returns the breadcrumbs of a page below a key's page.
 * @param {Key} key
 * @returns {[string, string][]}
 */
export function crumbsBelow(key) {
  return [KEYS_CRUMB, [nameOf(key), href(["keys", key.KeyId])]];
}

/**
 * Links to a page in a region's console. Returns plain text if that console's address is unknown.
 * @param {string} region
 * @param {string} address
 * @param {string} [label]
 * @returns {Child}
 */
export function regionLink(region, address, label = region) {
  if (region === session().region) return h("a", { href: address }, label);
  const url = consoleUrl(region, address);
  return url ? h("a", { href: url, class: "region-link" }, label, icon("external")) : label;
}

/**
 * Shows a labelled value that needs the whole width.
 * @param {string} label
 * @param {Child} value
 */
export function wideFact(label, value) {
  return h("div", { class: "wide-fact" }, facts([[label, value]]));
}

/**
 * Shows both ends of a long id, with a button that copies all of it. A protected key's grant ids differ only at the end.
 * @param {string} id
 * @param {string} what
 */
export function shortId(id, what) {
  return h(
    "span",
    { class: "copyable" },
    h("span", { class: "mono nowrap" }, `${id.slice(0, 6)}…${id.slice(-6)}`),
    copyButton(id, what),
  );
}

/**
 * Names a key material in a sentence.
 * @param {{ KeyMaterialId?: string, KeyMaterialDescription?: string }} material
 */
export function materialName({ KeyMaterialId: id, KeyMaterialDescription: description }) {
  if (!id) return "The material";
  return `Material ${id.slice(0, 6)}…${id.slice(-6)}${description ? ` (${description})` : ""}`;
}

/**
 * Returns a principal's ARN without the part that names this account.
 * @param {string} principal
 */
export function principalName(principal) {
  if (principal === "*") return "Everyone";
  const name = principal.replace(`arn:aws:iam::${session().account}:`, "");
  return name === "root" || name === session().account ? "This account, by its IAM policies" : name;
}

/**
 * Shows short values side by side.
 * @param {string[]} values
 */
export function chips(values) {
  if (values.length === 0) return none("None");
  return h(
    "ul",
    { class: "chips" },
    values.map((value) => h("li", {}, value)),
  );
}

/** Returns an input for an alias, with or without its prefix. */
export function aliasInput(required = false) {
  return input({
    required,
    maxlength: 256,
    pattern: "(?!(alias/)?aws/)[a-zA-Z0-9\\/_\\-]+",
    title: "Use letters, digits, slashes, underscores and hyphens. The prefix aws/ is reserved.",
  });
}

export const ALIAS_HINT =
  "Letters, digits, slashes, underscores and hyphens, such as orders or team/payments.";

/**
 * @param {[string, string][]} pairs
 * @returns {Tag[]}
 */
export function toTags(pairs) {
  return pairs.map(([TagKey, TagValue]) => ({ TagKey, TagValue }));
}

/**
 * Returns pairs as an encryption context, or `undefined` if there are none.
 * @param {[string, string][]} pairs
 */
export function toContext(pairs) {
  return pairs.length > 0 ? Object.fromEntries(pairs) : undefined;
}

/**
 * Reads the last cryptographic use of one copy of a key. `isComplete` is false if a site may know of a later one.
 * @param {string} KeyId
 * @param {string} [region]
 * @returns {Promise<{ at?: number, isComplete: boolean, view: Child }>}
 */
export async function readLastUse(KeyId, region) {
  const { KeyLastUsage: use, Gaps = [] } = await kms("GetKeyLastUsage", { KeyId }, { region });
  const isComplete = Gaps.length === 0;
  const known = use?.Timestamp
    ? h("span", {}, `${use.Operation}, `, time(use.Timestamp, { relative: true }))
    : none(isComplete ? "Never used" : "Unknown");
  const gaps = Gaps.map((gap) => h("div", { class: "small muted" }, `${gap}.`));
  return { at: use?.Timestamp, isComplete, view: [known, gaps] };
}

/**
 * @param {string} KeyId
 * @param {string} [region]
 */
export async function lastUse(KeyId, region) {
  return (await readLastUse(KeyId, region)).view;
}

/**
 * Returns a group of checkboxes, and a function that reads the checked values.
 * @param {string} legend
 * @param {string[]} values
 * @param {string[]} [checked]
 */
export function checkboxGroup(legend, values, checked = []) {
  const boxes = values.map((value) => checkbox(value, { checked: checked.includes(value) }));
  const element = h("fieldset", {}, h("legend", {}, legend), h("div", { class: "checkbox-grid" }, boxes));
  return { element, values: () => values.filter((_, index) => boxes[index]?.input.checked) };
}

/**
 * Shows or hides a part of a form. A hidden part is disabled, so that it is not validated.
 * @param {HTMLFieldSetElement} part
 * @param {boolean} shown
 */
export function showPart(part, shown) {
  part.hidden = !shown;
  part.disabled = !shown;
}

/**
 * Returns a part of a form for `showPart`.
 * @param {...Child} children
 */
export function formPart(...children) {
  return h("fieldset", { class: "stack form-part", role: "none" }, ...children);
}
