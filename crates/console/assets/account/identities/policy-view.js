import { codeBlock } from "../../shared/ui.js";

/**
 * Shows a policy document, indented.
 * @param {string} text
 * @param {string} label
 * @param {number} [statement] The statement to highlight, counted from 1.
 */
export function policyView(text, label, statement = 0) {
  const policy = JSON.parse(text);
  const format = (/** @type {unknown} */ value) => JSON.stringify(value, null, 2);
  const chosen = [policy.Statement].flat()[statement - 1];
  if (!chosen) return codeBlock(format(policy), { label });
  // Find the statement's first line by putting a unique marker in its place.
  const marker = crypto.randomUUID();
  const lines = JSON.stringify(policy, (_, value) => (value === chosen ? marker : value), 2).split("\n");
  const first = lines.findIndex((line) => line.includes(marker)) + 1;
  return codeBlock(format(policy), { label, marked: [first, first + format(chosen).split("\n").length - 1] });
}
