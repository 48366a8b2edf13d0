// Formats, compares and generates key policies.

/** @import { KeyKind } from "./model.js" */
import { useActions } from "./model.js";

const POLICY_BYTES_MAX = 32_768;

/** The most cells in the table that a diff fills. Larger differences are shown as one replaced block. */
const DIFF_CELLS_MAX = 4_000_000;

/**
 * Splits JSON into tokens. Unlike parsing and serializing, this keeps numbers and escapes as they were written.
 * @param {string} json
 */
function tokens(json) {
  return json.match(/"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [];
}

/**
 * Indents valid JSON by two spaces, with one value on each line.
 * @param {string} json
 */
export function formatPolicy(json) {
  let depth = 0;
  const newline = (/** @type {number} */ change) => {
    depth = Math.max(0, depth + change);
    return `\n${"  ".repeat(depth)}`;
  };
  const formatted = tokens(json).map((token) => {
    if (token === "{" || token === "[") return token + newline(1);
    if (token === "}" || token === "]") return newline(-1) + token;
    if (token === ",") return token + newline(0);
    return token === ":" ? ": " : token;
  });
  return formatted.join("").replace(/([{[])\n *\n */g, "$1");
}

/**
 * Returns the text to submit: without white space, if only that exceeds the size limit.
 * @param {string} json
 */
export function fitPolicy(json) {
  return new Blob([json]).size > POLICY_BYTES_MAX ? tokens(json).join("") : json;
}

/**
 * Throws an error that explains why `text` is not JSON.
 * @param {string} text
 */
export function requireJson(text) {
  try {
    JSON.parse(text);
  } catch (error) {
    throw new Error(`The policy is not valid JSON: ${error instanceof Error ? error.message : error}`);
  }
}

/** @typedef {{ change: "added" | "removed" | "kept", text: string }} DiffLine */

/**
 * Compares two policies line by line, ignoring their formatting, by their longest common subsequence.
 * @param {string} before
 * @param {string} after
 * @returns {DiffLine[]}
 */
export function diffPolicies(before, after) {
  const old = formatPolicy(before).split("\n");
  const next = formatPolicy(after).split("\n");
  /** @type {(change: DiffLine["change"], lines: string[]) => DiffLine[]} */
  const as = (change, lines) => lines.map((text) => ({ change, text }));
  // A line does not change by gaining or losing the comma before its successor.
  /** @type {(lines: string[]) => string[]} */
  const bare = (lines) => lines.map((line) => line.replace(/,$/, ""));
  const [a, b] = [bare(old), bare(next)];

  let start = 0;
  while (start < a.length && a[start] === b[start]) start++;
  const width = b.length - start + 1;
  const cells = (a.length - start + 1) * width;
  const lines = as("kept", next.slice(0, start));
  let [i, j] = [start, start];
  if (cells <= DIFF_CELLS_MAX) {
    const lengths = new Uint16Array(cells);
    /** @type {(x: number, y: number) => number} */
    const common = (x, y) => lengths[(x - start) * width + y - start] ?? 0;
    for (let x = a.length - 1; x >= start; x--) {
      for (let y = b.length - 1; y >= start; y--) {
        lengths[(x - start) * width + y - start] =
          a[x] === b[y] ? common(x + 1, y + 1) + 1 : Math.max(common(x + 1, y), common(x, y + 1));
      }
    }
    while (i < a.length && j < b.length) {
      if (a[i] === b[j]) {
        lines.push({ change: "kept", text: next[j++] ?? "" });
        i++;
      } else if (common(i + 1, j) >= common(i, j + 1)) {
        lines.push({ change: "removed", text: old[i++] ?? "" });
      } else {
        lines.push({ change: "added", text: next[j++] ?? "" });
      }
    }
  }
  return [...lines, ...as("removed", old.slice(i)), ...as("added", next.slice(j))];
}

const ADMINISTRATOR_ACTIONS = [
  "Create*",
  "Describe*",
  "Enable*",
  "List*",
  "Put*",
  "Update*",
  "Revoke*",
  "Disable*",
  "Get*",
  "Delete*",
  "TagResource",
  "UntagResource",
  "RotateKeyOnDemand",
];

/**
 * Returns the policy of a new key. Its first statement lets the account's IAM policies decide.
 * @param {KeyKind & { account: string, administrators: string[], users: string[], mayDelete: boolean,
 *   imported: boolean, multiRegion: boolean }} key
 */
export function generatePolicy(key) {
  /** @type {(Sid: string, principals: string[], actions: string[]) => object[]} */
  const allow = (Sid, principals, actions) => {
    const Action = actions.map((action) => `kms:${action}`);
    const one = (/** @type {string[]} */ values) => (values.length === 1 ? values[0] : values);
    const statement = {
      Sid,
      Effect: "Allow",
      Principal: { AWS: one(principals) },
      Action: one(Action),
      Resource: "*",
    };
    return principals.length > 0 ? [statement] : [];
  };
  const Statement = [
    ...allow("Enable IAM User Permissions", [`arn:aws:iam::${key.account}:root`], ["*"]),
    ...allow("Allow access for Key Administrators", key.administrators, [
      ...ADMINISTRATOR_ACTIONS,
      ...(key.imported ? ["ImportKeyMaterial"] : []),
      ...(key.multiRegion ? ["ReplicateKey"] : []),
      ...(key.mayDelete ? ["ScheduleKeyDeletion", "CancelKeyDeletion"] : []),
    ]),
    ...allow("Allow use of the key", key.users, useActions(key)),
  ];
  return JSON.stringify({ Version: "2012-10-17", Statement }, null, 2);
}
