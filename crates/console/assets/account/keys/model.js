// The kinds of keys, what each can do, and the names that the pages show for API values.

/** @import { KeyMetadata } from "../../../types/kms.js" */
/** @import { Tone } from "../../shared/ui.js" */

export const SYMMETRIC = "SYMMETRIC_DEFAULT";
export const SERVICE_ALIAS_PREFIX = "alias/aws/";

const RSA = ["RSA_2048", "RSA_3072", "RSA_4096"];
const NIST_CURVES = ["ECC_NIST_P256", "ECC_NIST_P384", "ECC_NIST_P521"];

/**
 * @typedef {object} Purpose
 * @property {string} value
 * @property {string} label
 * @property {string} hint
 * @property {string} usage
 * @property {string[]} specs The first is the default.
 */

/** @type {[Purpose, ...Purpose[]]} */
export const PURPOSES = [
  {
    value: "symmetric",
    label: "Symmetric encryption",
    hint: "Encrypts data and generates data keys. Most applications need this kind.",
    usage: "ENCRYPT_DECRYPT",
    specs: [SYMMETRIC],
  },
  {
    value: "sign",
    label: "Sign and verify",
    hint: "A key pair for digital signatures. Anyone with the public key can verify them.",
    usage: "SIGN_VERIFY",
    specs: [
      ...NIST_CURVES,
      "ECC_SECG_P256K1",
      "ECC_NIST_EDWARDS25519",
      ...RSA,
      "ML_DSA_44",
      "ML_DSA_65",
      "ML_DSA_87",
    ],
  },
  {
    value: "mac",
    label: "Generate and verify MACs",
    hint: "An HMAC key, which authenticates messages such as tokens.",
    usage: "GENERATE_VERIFY_MAC",
    specs: ["HMAC_256", "HMAC_224", "HMAC_384", "HMAC_512"],
  },
  {
    value: "asymmetric",
    label: "Asymmetric encryption",
    hint: "An RSA key pair. Anyone with the public key can encrypt.",
    usage: "ENCRYPT_DECRYPT",
    specs: RSA,
  },
  {
    value: "agreement",
    label: "Key agreement",
    hint: "An elliptic curve key pair, which derives shared secrets by ECDH.",
    usage: "KEY_AGREEMENT",
    specs: NIST_CURVES,
  },
  {
    value: "encapsulation",
    label: "Key encapsulation",
    hint: "A post-quantum ML-KEM key pair, which establishes shared secrets.",
    usage: "ENCAPSULATE_DECAPSULATE",
    specs: ["ML_KEM_768", "ML_KEM_512", "ML_KEM_1024"],
  },
];

/** @type {Record<string, string>} */
const LABELS = {
  ENCRYPT_DECRYPT: "Encrypt and decrypt",
  SIGN_VERIFY: "Sign and verify",
  GENERATE_VERIFY_MAC: "Generate and verify MACs",
  KEY_AGREEMENT: "Key agreement",
  ENCAPSULATE_DECAPSULATE: "Key encapsulation",
  AWS_KMS: "Generated",
  EXTERNAL: "Imported",
  AWS_CLOUDHSM: "HSM key store",
  EXTERNAL_KEY_STORE: "External key store",
  PRIMARY: "Primary",
  REPLICA: "Replica",
  AUTOMATIC: "Automatic",
  ON_DEMAND: "On demand",
};

/**
 * Returns the name of a key usage, origin, role or rotation type.
 * @param {string} value
 */
export function labelOf(value) {
  return LABELS[value] ?? value;
}

/**
 * The names and tones of the states of keys, key materials and key stores.
 * @type {Record<string, [string, Tone]>}
 */
export const STATES = {
  Enabled: ["Enabled", "ok"],
  Disabled: ["Disabled", "neutral"],
  Creating: ["Creating", "info"],
  Updating: ["Updating", "info"],
  PendingImport: ["Pending import", "warning"],
  PendingDeletion: ["Pending deletion", "danger"],
  PendingReplicaDeletion: ["Pending replica deletion", "danger"],
  Unavailable: ["Unavailable", "warning"],
  CURRENT: ["Current", "ok"],
  NON_CURRENT: ["Decrypts only", "neutral"],
  PENDING_ROTATION: ["Pending rotation", "info"],
  PENDING_MULTI_REGION_IMPORT_AND_ROTATION: ["Pending import in other regions", "warning"],
  IMPORTED: ["Imported", "ok"],
  PENDING_IMPORT: ["Pending import", "warning"],
  CONNECTED: ["Connected", "ok"],
  CONNECTING: ["Connecting", "info"],
  DISCONNECTED: ["Disconnected", "neutral"],
  FAILED: ["Failed", "danger"],
};

/** @typedef {Pick<KeyMetadata, "KeySpec" | "KeyUsage">} KeyKind */

/** @param {KeyKind} kind */
export function hasPublicKey({ KeySpec, KeyUsage }) {
  return KeySpec !== SYMMETRIC && KeyUsage !== "GENERATE_VERIFY_MAC";
}

/** @param {KeyMetadata} metadata */
export function isPendingDeletion({ KeyState }) {
  return KeyState === "PendingDeletion" || KeyState === "PendingReplicaDeletion";
}

/**
 * Returns the regions that have a copy of a multi-Region key, the primary's first.
 * @param {KeyMetadata | undefined} metadata
 */
export function regionsOf(metadata) {
  const copies = metadata?.MultiRegionConfiguration;
  return [copies?.PrimaryKey ?? [], copies?.ReplicaKeys ?? []].flat().map((copy) => copy.Region);
}

/**
 * Returns the regions to which a protected account has copied an ordinary key.
 * @param {KeyMetadata | undefined} metadata
 */
export function partnersOf(metadata) {
  return metadata?.PartnerCopies?.Regions ?? [];
}

/** @type {Record<string, string[]>} */
const ACTIONS_BY_USAGE = {
  ENCRYPT_DECRYPT: ["Encrypt", "Decrypt", "ReEncryptFrom", "ReEncryptTo"],
  SIGN_VERIFY: ["Sign", "Verify"],
  GENERATE_VERIFY_MAC: ["GenerateMac", "VerifyMac"],
  KEY_AGREEMENT: ["DeriveSharedSecret"],
  ENCAPSULATE_DECAPSULATE: ["Encapsulate", "Decapsulate"],
};

const DATA_KEY_ACTIONS = [
  "GenerateDataKey",
  "GenerateDataKeyWithoutPlaintext",
  "GenerateDataKeyPair",
  "GenerateDataKeyPairWithoutPlaintext",
];

/** The names of all operations that use key material, as audit records have them. */
export const CRYPTOGRAPHIC_OPERATIONS = new Set(
  [...Object.values(ACTIONS_BY_USAGE), DATA_KEY_ACTIONS, "ReEncrypt"].flat(),
);

/**
 * Returns the actions that a user of this kind of key needs, without the prefix `kms:`.
 * @param {KeyKind} kind
 */
export function useActions(kind) {
  return [
    ...(ACTIONS_BY_USAGE[kind.KeyUsage] ?? []),
    ...(kind.KeySpec === SYMMETRIC ? DATA_KEY_ACTIONS : []),
    ...(hasPublicKey(kind) ? ["GetPublicKey"] : []),
    "DescribeKey",
  ];
}

/**
 * Returns an alias without its prefix.
 * @param {string} alias
 */
export function shortAlias(alias) {
  return alias.replace(/^alias\//, "");
}

/**
 * Returns an alias as a title: without its prefix, and without its middle if it is long.
 * @param {string} alias
 */
export function aliasTitle(alias) {
  const name = shortAlias(alias);
  return name.length > 60 ? `${name.slice(0, 36)}…${name.slice(-20)}` : name;
}

/**
 * Returns an alias with its prefix, whether or not the user typed the prefix.
 * @param {string} typed
 */
export function fullAlias(typed) {
  return `alias/${shortAlias(typed.trim())}`;
}

/** @param {string} text */
export function isKeyId(text) {
  return /^(mrk-[0-9a-f]{32}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})$/.test(text);
}

/**
 * Splits the ARN of a key or alias. `name` is a key id, or an alias with its prefix.
 * @param {string} text
 */
export function parseArn(text) {
  const [, region, account, name] = /^arn:[\w-]+:kms:([\w-]+):(\d{12}):(?:key\/)?(.+)$/.exec(text) ?? [];
  return region && account && name ? { region, account, name } : undefined;
}
