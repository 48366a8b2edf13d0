// Shows a key policy's statements and the editor.

/** @import { Child } from "../../shared/dom.js" */
import { h } from "../../shared/dom.js";
import { messageOf } from "../../shared/errors.js";
import { drafts, textarea } from "../../shared/forms.js";
import { formatPolicy } from "../../shared/policy-diff.js";
import { table } from "../../shared/table.js";
import { badge, button, notice } from "../../shared/ui.js";
import { iam, xmlList, xmlText } from "../api.js";
import { settle } from "./calls.js";
import { chips, none, principalName } from "./parts.js";
import { deletedPrincipalsOf, fitPolicy, otherKeysIn, requireJson, withoutDeleted } from "./policy-text.js";

/** @param {string} value */
export function policyEditor(value) {
  return textarea({
    class: "mono policy-editor",
    rows: 20,
    value,
    required: true,
    wrap: "off",
  });
}

/**
 * Returns an editor that continues the user's unsaved edits of a policy, and keeps them until `discard`.
 * @param {string} name Identifies the policy.
 * @param {string} policy
 */
export function draftEditor(name, policy) {
  const draft = drafts.get(name);
  // A draft keeps its base, so that saving it still detects what others have changed since.
  let base = draft?.base ?? policy;
  const stored = { policy: base };
  const text = policyEditor(draft?.text ?? formatPolicy(policy));
  const discard = () => void drafts.delete(name);
  text.addEventListener("input", () => {
    if (text.value !== formatPolicy(stored.policy)) {
      drafts.set(name, { base, text: text.value });
      return;
    }
    base = stored.policy;
    discard();
  });
  const restored =
    draft && notice("info", "Your unsaved changes were kept", h("p", {}, "Cancel discards them."));
  return { text, stored, restored, discard };
}

/**
 * Offers to remove the deleted users and roles from an editor's policy, if the stored one has any.
 * @param {string} stored
 * @param {HTMLTextAreaElement} text
 */
export function deletedPrincipalsNotice(stored, text) {
  const deleted = deletedPrincipalsOf(stored);
  if (deleted.length === 0) return undefined;
  const remove = () => {
    requireJson(text.value);
    text.value = withoutDeleted(text.value, deleted);
    text.dispatchEvent(new Event("input", { bubbles: true }));
    view.remove();
    text.focus();
  };
  const view = notice(
    "warning",
    "This policy names deleted users or roles",
    h(
      "p",
      {},
      `It cannot be saved while it has ${deleted.join(", ")}. Removing them changes nobody's access.`,
    ),
    h("div", {}, button("Remove deleted principals", remove, { small: true })),
  );
  return view;
}

/** @typedef {Record<string, unknown>} Statement */

/**
 * Returns the strings in a policy element, which may be one value, a list, or a map of either.
 * @param {unknown} element
 * @returns {string[]}
 */
function valuesOf(element) {
  if (element === undefined || element === null) return [];
  return typeof element === "object" ? Object.values(element).flatMap(valuesOf) : [String(element)];
}

/**
 * Shows an element of a statement, or its negated form such as `NotAction`.
 * @param {Statement} statement
 * @param {string} name
 * @param {(value: string) => string} [rename]
 * @returns {Child}
 */
function elementView(statement, name, rename = (value) => value) {
  const negated = statement[`Not${name}`];
  const values = valuesOf(negated ?? statement[name]).map(rename);
  return h(
    "div",
    { class: "wrapping-cell" },
    negated !== undefined && h("strong", {}, "All except "),
    values.join(", "),
  );
}

/** @param {Statement} statement */
function conditionsView(statement) {
  const conditions = Object.entries(statement.Condition ?? {}).flatMap(([operator, tests]) =>
    Object.entries(tests ?? {}).map(([key, values]) => `${key} ${operator} ${valuesOf(values).join(", ")}`),
  );
  const resources = valuesOf(statement.Resource);
  if (statement.NotResource) conditions.push(`Resource is not ${valuesOf(statement.NotResource).join(", ")}`);
  else if (!resources.includes("*")) conditions.push(`Resource is ${resources.join(", ")}`);
  return conditions.length > 0 ? chips(conditions) : none();
}

/**
 * Lists the statements of a stored policy, numbered as audit records number them.
 * @param {string} policy
 */
export function statementsTable(policy) {
  /** @type {Statement[]} */
  const statements = [JSON.parse(policy).Statement ?? []].flat();
  return table({
    label: "Statements",
    rows: statements.map((statement, index) => ({ statement, number: index + 1 })),
    columns: [
      {
        label: "Statement",
        cell: ({ statement, number }) =>
          h("div", { class: "wrapping-cell" }, none(`${number}. `), String(statement.Sid ?? "Unnamed")),
      },
      {
        label: "Effect",
        cell: ({ statement }) =>
          badge(String(statement.Effect), statement.Effect === "Allow" ? "ok" : "danger"),
      },
      { label: "Principals", cell: ({ statement }) => elementView(statement, "Principal", principalName) },
      { label: "Actions", cell: ({ statement }) => elementView(statement, "Action") },
      { label: "Conditions", cell: ({ statement }) => conditionsView(statement) },
    ],
  });
}

/** @typedef {{ statement: string, message: string }} Finding */

/** @param {Finding[]} found */
function findingsView(found) {
  const rows = found.map(({ statement, message }) => {
    const place = statement ? `Statement ${statement}` : "Policy";
    return h("div", { class: "finding" }, badge(place, "warning"), h("div", {}, message));
  });
  return h("div", { class: "stack tight" }, rows);
}

/**
 * @param {{ statement: string, resource: string }} otherKey
 * @returns {Finding}
 */
function otherKeyFinding({ statement, resource }) {
  return { statement, message: `"${resource}" never matches: a key policy applies only to its own key` };
}

/**
 * Returns a warning if a key policy names other keys.
 * @param {string} policy
 * @param {string} [arn] Absent for a key that does not exist yet.
 */
export function otherKeysNotice(policy, arn) {
  const found = otherKeysIn(policy, arn).map(otherKeyFinding);
  return found.length > 0 && notice("warning", "This policy names another key", findingsView(found));
}

/**
 * Lists the statements that are invalid, or valid but without effect.
 * @param {string} policy
 * @param {"key" | "identity" | "trust"} PolicyType
 * @param {string} [arn] The key that a key policy is for.
 * @returns {Promise<Child>}
 */
export async function findings(policy, PolicyType, arn) {
  const otherKeys = arn ? otherKeysIn(policy, arn) : [];
  const { value, error } = await settle(
    iam("CheckCustomPolicy", { PolicyDocument: fitPolicy(policy), PolicyType }),
  );
  if (error && otherKeys.length === 0) throw error;
  const reported = xmlList(value, "Findings").map((finding) => ({
    statement: xmlText(finding, "Statement"),
    message: xmlText(finding, "Message"),
  }));
  const unreported = otherKeys.filter(
    ({ statement, resource }) =>
      !reported.some((each) => each.statement === statement && each.message.includes(resource)),
  );
  const found = [...reported, ...unreported.map(otherKeyFinding)];
  if (found.length === 0) return badge("No invalid or ineffective statements", "ok");
  return [
    findingsView(found),
    error && h("div", { class: "muted" }, `The other checks did not run: ${messageOf(error)}`),
  ];
}
