// The Try tab: real cryptographic calls with the key. Plaintexts stay in this page's elements and requests.

/** @import { Child } from "../../../shared/dom.js" */
/** @import { Call, Key } from "../calls.js" */
/** @import { Tab } from "../key.js" */
import { fill, h } from "../../../shared/dom.js";
import { fromBase64, toBase64, utf8 } from "../../../shared/format.js";
import { field, form, pairsEditor, select, textarea } from "../../../shared/forms.js";
import { href } from "../../../shared/router.js";
import { card, codeBlock, command, notice } from "../../../shared/ui.js";
import { consoleUrl, session } from "../../api.js";
import { call, hasCode } from "../calls.js";
import { regionsOf, SYMMETRIC } from "../model.js";
import { regionLink, toContext } from "../parts.js";

const DATA_BYTES_MAX = 4096;

function secretArea() {
  return textarea({ rows: 3, required: true, class: "mono" });
}

/**
 * Returns the canonical base64 of pasted base64 or PEM.
 * @param {string} text
 * @param {string} name
 */
function readBase64(text, name) {
  try {
    return toBase64(fromBase64(text.replace(/-----[A-Z ]+-----|\s/g, "")));
  } catch {
    throw new Error(`The ${name.toLowerCase()} is not valid base64.`);
  }
}

/**
 * A field for bytes. `read` returns them in base64, and throws if they are invalid.
 * @typedef {{ element: Child, area: HTMLTextAreaElement, read: () => string }} BytesField
 */

/**
 * @param {string} name
 * @returns {BytesField}
 */
function base64Field(name, hint = "In base64.") {
  const area = secretArea();
  return { element: field(name, area, { hint }), area, read: () => readBase64(area.value, name) };
}

/**
 * Returns a field that accepts text or base64.
 * @param {string} name
 * @returns {BytesField & { format: HTMLSelectElement }}
 */
function dataField(name) {
  const area = secretArea();
  const format = select(["Text", "Base64"], {});
  const read = () => {
    const data = format.value === "Text" ? toBase64(utf8(area.value)) : readBase64(area.value, name);
    const { length } = fromBase64(data);
    if (length > DATA_BYTES_MAX)
      throw new Error(`The ${name.toLowerCase()} has ${length} bytes, but at most 4,096 are allowed.`);
    return data;
  };
  return {
    element: [field(name, area, { hint: "At most 4,096 bytes." }), field("Input format", format)],
    area,
    format,
    read,
  };
}

/** @param {string[] | undefined} algorithms */
function algorithmField(algorithms = []) {
  const control = select(algorithms, {});
  return { control, element: algorithms.length > 1 && field("Algorithm", control) };
}

/** @param {[string, string][]} [pairs] */
function contextEditor(pairs) {
  return pairsEditor({
    legend: "Encryption context",
    keyLabel: "Key",
    valueLabel: "Value",
    addLabel: "Add pair",
    pairs,
  });
}

/**
 * @param {string} label
 * @param {string} text
 */
function output(label, text) {
  return h(
    "div",
    { class: "stack tight try-output" },
    h("strong", {}, label),
    codeBlock(text, { label: label.toLowerCase() }),
  );
}

/**
 * Returns the card of one operation.
 * @template T
 * @param {string} title
 * @param {(bytes: (field: BytesField) => string) => Call<T>} build Reads fields of bytes only through `bytes`.
 * @param {(response: T) => Child} render
 * @param {...Child} fields
 */
function operation(title, build, render, ...fields) {
  const result = h("div", { class: "stack try-result", role: "status" });
  const onSubmit = async () => {
    fill(result);
    try {
      fill(result, render(await build((bytes) => bytes.read()).send()));
    } catch (error) {
      const rejection = REJECTIONS.find(([code]) => hasCode(error, code));
      if (!rejection) throw error;
      fill(result, notice("danger", rejection[1], rejection[2]));
    }
  };
  // The command names files in place of all bytes.
  const equivalent = command(() => build(() => "").command);
  const inputs = form({ submit: title, onSubmit }, fields, equivalent);
  // A result must not stand beside inputs that it was not computed from.
  inputs.addEventListener("input", () => fill(result));
  return card({ title }, inputs, result);
}

/**
 * Explanations of the errors that deliberately have no message.
 * @type {[string, string, string][]}
 */
const REJECTIONS = [
  [
    "InvalidCiphertextException",
    "The ciphertext does not decrypt",
    "It was altered, or the encryption context or algorithm differs from the one that encrypted it.",
  ],
  [
    "KMSInvalidSignatureException",
    "The signature is not valid",
    "The message, algorithm or key differs from the one that was signed.",
  ],
  [
    "KMSInvalidMacException",
    "The MAC is not valid",
    "The message or key differs from the one that generated it.",
  ],
];

/** @param {string} base64 */
function plaintextOutput(base64) {
  try {
    return output("Plaintext", new TextDecoder("utf-8", { fatal: true }).decode(fromBase64(base64)));
  } catch {
    return output("Plaintext in base64", base64);
  }
}

/**
 * Reads the encryption context from a link that another region's console made.
 * @param {URLSearchParams} query
 * @returns {[string, string][]}
 */
function linkedContext(query) {
  const prefix = "context.";
  return [...query].flatMap(([name, value]) =>
    name.startsWith(prefix) ? [[name.slice(prefix.length), value]] : [],
  );
}

/** @type {Tab} */
function encryption({ KeyId, kind, metadata }, query) {
  const symmetric = kind.KeySpec === SYMMETRIC;
  const plaintext = dataField("Plaintext");
  const ciphertext = base64Field("Ciphertext");
  const [encrypting, decrypting] = [
    algorithmField(metadata?.EncryptionAlgorithms),
    algorithmField(metadata?.EncryptionAlgorithms),
  ];
  const encryptContext = contextEditor();
  let decryptContext = contextEditor(linkedContext(query));
  const decryptContextSlot = h("div", {}, decryptContext);
  ciphertext.area.value = query.get("ciphertext") ?? "";
  decrypting.control.value = query.get("algorithm") ?? decrypting.control.value;

  /** @type {(algorithm: typeof encrypting, context: typeof encryptContext) => object} */
  const options = (algorithm, context) => {
    return symmetric
      ? { EncryptionContext: toContext(context.pairs()) }
      : { EncryptionAlgorithm: algorithm.control.value };
  };
  /** @param {{ CiphertextBlob: string, EncryptionAlgorithm: string }} response */
  const encrypted = ({ CiphertextBlob, EncryptionAlgorithm }) => {
    const pairs = encryptContext.pairs();
    decryptContext = contextEditor(pairs);
    fill(decryptContextSlot, decryptContext);
    decrypting.control.value = EncryptionAlgorithm;
    setText(ciphertext, CiphertextBlob);
    const address = href(["keys", KeyId, "try"], {
      ciphertext: CiphertextBlob,
      algorithm: EncryptionAlgorithm,
      ...Object.fromEntries(pairs.map(([name, value]) => [`context.${name}`, value])),
    });
    const others = regionsOf(metadata).filter(
      (region) => region !== session().region && consoleUrl(region, address),
    );
    return [
      output("Ciphertext in base64", CiphertextBlob),
      others.length > 0 &&
        h(
          "div",
          { class: "row" },
          others.map((region) => regionLink(region, address, `Decrypt in ${region}`)),
        ),
    ];
  };
  return [
    operation(
      "Encrypt",
      (bytes) =>
        call("Encrypt", { KeyId, Plaintext: bytes(plaintext), ...options(encrypting, encryptContext) }),
      encrypted,
      plaintext.element,
      symmetric ? encryptContext : encrypting.element,
    ),
    operation(
      "Decrypt",
      (bytes) =>
        call("Decrypt", { KeyId, CiphertextBlob: bytes(ciphertext), ...options(decrypting, decryptContext) }),
      (response) => plaintextOutput(response.Plaintext),
      ciphertext.element,
      symmetric ? decryptContextSlot : decrypting.element,
    ),
  ];
}

/**
 * Fills in a field of the opposite operation, which clears that operation's result.
 * @param {BytesField} target
 * @param {string} text
 */
function setText({ area }, text) {
  area.value = text;
  area.dispatchEvent(new Event("input", { bubbles: true }));
}

/**
 * Returns the fields for a message that is signed or verified.
 * @param {Key} key
 */
function signingFields({ KeyId, kind, metadata }) {
  const message = dataField("Message");
  const algorithm = algorithmField(metadata?.SigningAlgorithms);
  const types = ["RAW", kind.KeySpec.startsWith("ML_DSA") ? "EXTERNAL_MU" : "DIGEST"];
  if (kind.KeySpec === "ECC_NIST_EDWARDS25519") types.push("PRE_HASH");
  const type = select(types, {});
  return {
    element: [
      message.element,
      h("div", { class: "columns" }, algorithm.element, field("Message type", type)),
    ],
    controls: [message.area, message.format, algorithm.control, type],
    /** @param {(field: BytesField) => string} bytes */
    input: (bytes) => ({
      KeyId,
      Message: bytes(message),
      MessageType: type.value,
      SigningAlgorithm: algorithm.control.value,
    }),
  };
}

/** @type {Tab} */
function signatures(key) {
  const [signing, verifying] = [signingFields(key), signingFields(key)];
  const signature = base64Field("Signature");
  /** @param {{ Signature: string }} response */
  const signed = ({ Signature }) => {
    for (const [index, control] of verifying.controls.entries())
      control.value = signing.controls[index]?.value ?? "";
    setText(signature, Signature);
    return output("Signature in base64", Signature);
  };
  return [
    operation("Sign", (bytes) => call("Sign", signing.input(bytes)), signed, signing.element),
    operation(
      "Verify",
      (bytes) => call("Verify", { ...verifying.input(bytes), Signature: bytes(signature) }),
      () => notice("ok", "The signature is valid"),
      verifying.element,
      signature.element,
    ),
  ];
}

/** @type {Tab} */
function macs({ KeyId, metadata }) {
  const MacAlgorithm = metadata?.MacAlgorithms?.[0] ?? "";
  const [message, verified, mac] = [dataField("Message"), dataField("Message"), base64Field("MAC")];
  /** @param {{ Mac: string }} response */
  const generated = ({ Mac }) => {
    verified.area.value = message.area.value;
    verified.format.value = message.format.value;
    setText(mac, Mac);
    return output("MAC in base64", Mac);
  };
  return [
    operation(
      "Generate MAC",
      (bytes) => call("GenerateMac", { KeyId, MacAlgorithm, Message: bytes(message) }),
      generated,
      message.element,
    ),
    operation(
      "Verify MAC",
      (bytes) => call("VerifyMac", { KeyId, MacAlgorithm, Message: bytes(verified), Mac: bytes(mac) }),
      () => notice("ok", "The MAC is valid"),
      verified.element,
      mac.element,
    ),
  ];
}

/** @param {{ SharedSecret: string }} response */
function sharedSecretOutput({ SharedSecret }) {
  return output("Shared secret in base64", SharedSecret);
}

/** @type {Tab} */
function keyAgreement({ KeyId, kind }) {
  const other = base64Field("Other party's public key", `An ${kind.KeySpec} key, in PEM or base64.`);
  return operation(
    "Derive shared secret",
    (bytes) => call("DeriveSharedSecret", { KeyId, KeyAgreementAlgorithm: "ECDH", PublicKey: bytes(other) }),
    sharedSecretOutput,
    other.element,
  );
}

/** @type {Tab} */
function encapsulation({ KeyId }) {
  const input = { KeyId, EncapsulationAlgorithm: "ML_KEM" };
  const ciphertext = base64Field("Ciphertext");
  /** @param {{ SharedSecret: string, SharedSecretCiphertextBlob: string }} response */
  const encapsulated = (response) => {
    setText(ciphertext, response.SharedSecretCiphertextBlob);
    return [
      sharedSecretOutput(response),
      output("Ciphertext in base64", response.SharedSecretCiphertextBlob),
    ];
  };
  return [
    operation(
      "Encapsulate",
      () => call("Encapsulate", input),
      encapsulated,
      h("p", {}, "Generates a shared secret, and a ciphertext from which only this key recovers it."),
    ),
    operation(
      "Decapsulate",
      (bytes) => call("Decapsulate", { ...input, SharedSecretCiphertextBlob: bytes(ciphertext) }),
      sharedSecretOutput,
      ciphertext.element,
    ),
  ];
}

/** @type {Record<string, Tab>} */
const CARDS_BY_USAGE = {
  ENCRYPT_DECRYPT: encryption,
  SIGN_VERIFY: signatures,
  GENERATE_VERIFY_MAC: macs,
  KEY_AGREEMENT: keyAgreement,
  ENCAPSULATE_DECAPSULATE: encapsulation,
};

/** @type {Tab} */
export async function tryTab(key, query) {
  return h(
    "div",
    { class: "stack" },
    h(
      "p",
      { class: "muted" },
      "These are real calls with your permissions. The audit trail records them, without plaintexts or messages.",
      !key.metadata && " You cannot describe this key, so it is treated as a symmetric encryption key.",
    ),
    h("div", { class: "columns try" }, await CARDS_BY_USAGE[key.kind.KeyUsage]?.(key, query)),
  );
}
