// Writes the AWS CLI command that does the same as a call.

import { shellQuote } from "../shared/format.js";
import { config } from "./config.js";

/** The members that hold bytes. They come from files, which works in both versions of the CLI and shows no secret. */
const BLOBS =
  /^(Plaintext|Message|Signature|Mac|ImportToken|EncryptedKeyMaterial|PublicKey|(SharedSecret)?CiphertextBlob)$/;
const SECRETS = /^(KeyStorePassword|RawSecretAccessKey)$/;
/** The CLI replaces such an argument with the contents of that file or URL, unless it is inside JSON. */
const REFERENCE = /^(fileb?|https?):\/\//;

/**
 * Converts a name such as `SourceAWSAccount` to `source-aws-account`.
 * @param {string} name
 */
function dashed(name) {
  return name.replace(/(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])/g, "-").toLowerCase();
}

/**
 * @param {string} member
 * @param {unknown} value
 */
function optionFor(member, value) {
  const name = dashed(member);
  if (typeof value === "boolean") return value ? `--${name}` : `--no-${name}`;
  if (BLOBS.test(member)) return `--${name} fileb://${name}.bin`;
  const hide = (/** @type {string} */ key, /** @type {unknown} */ inner) =>
    SECRETS.test(key) ? "SECRET" : inner;
  const text = typeof value === "object" ? JSON.stringify(value, hide) : String(hide(member, value));
  return `--${name}${text.startsWith("-") ? "=" : " "}${shellQuote(text)}`;
}

/**
 * @param {string} operation
 * @param {object} input
 * @param {{ region?: string, service?: string }} options
 */
export function awsCommand(operation, input, { region = config.region, service = "kms" } = {}) {
  const members = Object.entries(input).filter(([, value]) => value !== undefined);
  const literal = members.filter(([, value]) => typeof value === "string" && REFERENCE.test(value));
  const options = members.filter((entry) => !literal.includes(entry)).map((entry) => optionFor(...entry));
  if (literal.length > 0) options.push(optionFor("CliInputJson", Object.fromEntries(literal)));
  const endpoint = `--region ${shellQuote(region)} --endpoint-url ${config.otherRegions[region] ?? location.origin}`;
  return [`aws ${service} ${dashed(operation)}`, ...options, endpoint].join(" \\\n  ");
}
