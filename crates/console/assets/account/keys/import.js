// The page that imports key material, wrapped either by the browser or beforehand.

/** @import { RotationsListEntry } from "../../../types/kms.js" */
/** @import { Child } from "../../shared/dom.js" */
/** @import { Page } from "../../shared/router.js" */
/** @import { Key } from "./calls.js" */
import { fill, h } from "../../shared/dom.js";
import { fromBase64, toBase64 } from "../../shared/format.js";
import { checkbox, choices, field, form, input, select } from "../../shared/forms.js";
import { href, navigate } from "../../shared/router.js";
import { button, card, codeBlock, download, linkButton, notice, page, time, toast } from "../../shared/ui.js";
import { call, commandsOf, loadKey, materialsOf, settle, stopIfCanceled } from "./calls.js";
import { labelOf, SYMMETRIC } from "./model.js";
import { crumbsBelow, formPart, materialName, showPart } from "./parts.js";
import { findRemovals, removalOf } from "./warnings.js";
import { BROWSER_WRAPPING, decodeMaterial, describeSizes, materialSizes, wrapMaterial } from "./wrap.js";

/** The longest import token and the longest wrapped material. */
const FILE_BYTES_MAX = 6144;

/**
 * A way to obtain wrapped material.
 * @typedef {object} Source
 * @property {Child} content
 * @property {() => { WrappingAlgorithm: string, WrappingKeySpec: string }} wrapping
 * @property {() => Promise<{ ImportToken: string, EncryptedKeyMaterial: string }>} wrapped
 */

/** @param {HTMLInputElement} chooser */
async function readFile(chooser) {
  const file = chooser.files?.[0];
  if (!file) throw new Error("Choose a file.");
  if (file.size > FILE_BYTES_MAX)
    throw new Error(`${file.name} has ${file.size} bytes, which is too large for an import.`);
  return new Uint8Array(await file.arrayBuffer());
}

/**
 * @param {Key} key
 * @param {[number, number]} sizes
 * @returns {Source}
 */
function browserSource({ KeyId }, sizes) {
  const format = select(
    [
      ["file", "Binary file"],
      ["hex", "Hexadecimal text"],
      ["base64", "Base64 text"],
    ],
    {},
  );
  const file = input({ type: "file", required: true });
  // A password field would make the browser offer to store the material.
  const text = input({ class: "mono concealed", required: true });
  const hint = `It must have ${describeSizes(sizes)}.`;
  const [filePart, textPart] = [
    formPart(field("Key material file", file, { hint })),
    formPart(field("Key material", text, { hint })),
  ];
  const update = () => {
    showPart(filePart, format.value === "file");
    showPart(textPart, format.value !== "file");
  };
  format.addEventListener("change", update);
  update();

  async function wrapped() {
    const material =
      format.value === "file" ? await readFile(file) : decodeMaterial(text.value, format.value);
    try {
      if (material.length < sizes[0] || material.length > sizes[1]) {
        throw new Error(
          `The key material has ${material.length} bytes, but must have ${describeSizes(sizes)}.`,
        );
      }
      const { ImportToken, PublicKey } = await call("GetParametersForImport", {
        KeyId,
        ...BROWSER_WRAPPING,
      }).send();
      return { ImportToken, EncryptedKeyMaterial: await wrapMaterial(material, PublicKey) };
    } finally {
      material.fill(0);
    }
  }

  return {
    content: [field("Format", format), filePart, textPart],
    wrapping: () => BROWSER_WRAPPING,
    wrapped,
  };
}

/**
 * Returns OpenSSL commands that wrap `material.bin` into `wrapped.bin`.
 * @param {string} algorithm
 */
function wrappingCommands(algorithm) {
  const digest = algorithm.endsWith("SHA_1") ? "sha1" : "sha256";
  /** @type {(from: string, to: string) => string} */
  const oaep = (from, to) =>
    `openssl pkeyutl -encrypt -pubin -keyform DER -inkey wrapping-key.der -in ${from} -out ${to} \\\n` +
    `  -pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:${digest} -pkeyopt rsa_mgf1_md:${digest}`;
  if (algorithm.startsWith("RSAES")) return oaep("material.bin", "wrapped.bin");
  return [
    "# Use a machine of your own: other users could see the AES key in the process list.",
    "(umask 077; openssl rand -out aes.bin 32)",
    oaep("aes.bin", "wrapped.bin"),
    "openssl enc -id-aes256-wrap-pad -iv A65959A6 -K \"$(od -An -v -tx1 aes.bin | tr -d ' \\n')\" \\",
    "  -in material.bin >> wrapped.bin",
    "rm aes.bin",
  ].join("\n");
}

/**
 * @param {Key} key
 * @returns {Source}
 */
function uploadSource({ KeyId, kind }) {
  // An RSA private key is too long for RSA-OAEP alone.
  const direct = kind.KeySpec.startsWith("RSA_") ? [] : ["RSAES_OAEP_SHA_256", "RSAES_OAEP_SHA_1"];
  const algorithm = select([...direct, "RSA_AES_KEY_WRAP_SHA_256", "RSA_AES_KEY_WRAP_SHA_1"], {});
  const spec = select(["RSA_3072", "RSA_4096", "RSA_2048"], {});
  const wrapping = () => ({ WrappingAlgorithm: algorithm.value, WrappingKeySpec: spec.value });
  const [material, token] = [
    input({ type: "file", required: true }),
    input({ type: "file", required: true }),
  ];
  const parameters = h("div", { class: "stack", role: "status" });

  async function getParameters() {
    const chosen = wrapping();
    const found = await call("GetParametersForImport", { KeyId, ...chosen }).send();
    /** @type {(name: string, base64: string) => Child} */
    const file = (name, base64) =>
      button(name, () => download(name, fromBase64(base64), "application/octet-stream"), {
        icon: "download",
      });
    fill(
      parameters,
      h(
        "div",
        { class: "row" },
        file("wrapping-key.der", found.PublicKey),
        file("import-token.bin", found.ImportToken),
      ),
      h(
        "p",
        {},
        "Download both files. They are valid for one import, until ",
        time(found.ParametersValidTo),
        materialSizes(kind.KeySpec) ? ". " : ". The material must be a private key in PKCS\u00a0#8 DER. ",
        "Wrap it in your HSM, or with OpenSSL:",
      ),
      codeBlock(wrappingCommands(chosen.WrappingAlgorithm), { label: "OpenSSL commands" }),
    );
  }

  return {
    content: [
      h("h3", {}, "1. Get a wrapping key, unless you have one"),
      h(
        "div",
        { class: "columns" },
        field("Wrapping algorithm", algorithm),
        field("Wrapping key spec", spec),
      ),
      h("div", {}, button("Get wrapping key and import token", getParameters)),
      parameters,
      h("h3", {}, "2. Upload the wrapped material"),
      h("div", { class: "columns" }, field("Wrapped key material", material), field("Import token", token)),
    ],
    wrapping,
    wrapped: async () => ({
      ImportToken: toBase64(await readFile(token)),
      EncryptedKeyMaterial: toBase64(await readFile(material)),
    }),
  };
}

/**
 * Describes the expiry that a material has or had, if any. Without an id, that is the key's earliest.
 * @param {Key} key
 * @param {Partial<RotationsListEntry>} material
 * @returns {Promise<Child>}
 */
async function formerExpiry(key, { KeyMaterialId, ImportState, ValidTo }) {
  const end = ImportState ? ValidTo : key.metadata?.ValidTo;
  if (end !== undefined) return ["The present expiry is ", time(end), "."];
  const isMissing = ImportState ? ImportState !== "IMPORTED" : key.metadata?.KeyState === "PendingImport";
  const isFirst = key.kind.KeySpec === SYMMETRIC && !key.metadata?.CurrentKeyMaterialId;
  const removal = isMissing && !isFirst ? removalOf(await findRemovals(key), KeyMaterialId) : undefined;
  return removal?.isExpiry && ["The material expired on ", time(removal.time), "."];
}

/**
 * Returns the fields for the optional parameters of ImportKeyMaterial, and a function that reads them.
 * @param {Key} key
 * @param {URLSearchParams} query `material` is the id of the material to import again, and `new` selects new
 *   material.
 */
async function importOptions(key, query) {
  const { kind, metadata } = key;
  const KeyMaterialId = query.get("material") ?? undefined;
  const { value: materials } = KeyMaterialId ? await settle(materialsOf(key.KeyId)) : {};
  // The address can have any text, so only a material that the key has is named.
  const material = materials?.find((each) => each.KeyMaterialId === KeyMaterialId);
  const former = await formerExpiry(key, material ?? { KeyMaterialId });
  // Any bytes are accepted as new material, which would leave the key to expire or stay unusable.
  const isRenewal =
    !query.has("new") && (metadata?.KeyState === "PendingImport" || metadata?.ValidTo !== undefined);
  const symmetric = kind.KeySpec === SYMMETRIC;
  const isReplica = metadata?.MultiRegionConfiguration?.MultiRegionKeyType === "REPLICA";
  const hasChoice = symmetric && metadata?.CurrentKeyMaterialId !== undefined && !isReplica && !KeyMaterialId;
  const type = choices(
    "Which material is it?",
    [
      {
        value: "NEW_KEY_MATERIAL",
        label: "New material",
        hint: "It is used after you rotate the key on demand.",
      },
      {
        value: "EXISTING_KEY_MATERIAL",
        label: "The same material again",
        hint: "Restores it, or changes its expiry.",
      },
    ],
    { value: isRenewal ? "EXISTING_KEY_MATERIAL" : "NEW_KEY_MATERIAL" },
  );
  const description = input({ maxlength: 256 });
  const expires = checkbox("The key material expires", { checked: Boolean(former) }, [
    "The key is then unusable until you import the material again. ",
    former && [former, " Without a new expiry, the material never expires."],
  ]);
  const date = input({ type: "datetime-local", required: true });
  const expiry = formPart(field("Expiry in your local time", date, { hint: "At most 365 days from now." }));
  expires.addEventListener("change", () => showPart(expiry, expires.input.checked));
  showPart(expiry, expires.input.checked);
  return {
    target:
      material &&
      notice(
        "info",
        `${materialName(material)} is imported again`,
        h("p", {}, "Only the same bytes are accepted."),
      ),
    content: [
      hasChoice && type,
      symmetric && field("Material description", description, { optional: true }),
      expires,
      expiry,
    ],
    values: () => ({
      KeyMaterialId,
      ImportType: hasChoice ? type.value : undefined,
      KeyMaterialDescription: description.value || undefined,
      ExpirationModel: expires.input.checked ? "KEY_MATERIAL_EXPIRES" : "KEY_MATERIAL_DOES_NOT_EXPIRE",
      ValidTo: expires.input.checked && date.value ? Date.parse(date.value) / 1000 : undefined,
    }),
  };
}

/** @type {Page} */
export async function importPage({ params, query, signal }) {
  const key = await loadKey(params.id ?? "", signal);
  const { KeyId, metadata } = key;
  const header = { title: "Import key material", crumbs: crumbsBelow(key) };
  if (metadata && metadata.Origin !== "EXTERNAL") {
    const text = `Its origin is “${labelOf(metadata.Origin)}”. To import material, create a key with the origin “Import it”.`;
    return page(header, notice("info", "This key does not accept imported material", text));
  }
  const sizes = materialSizes(key.kind.KeySpec);
  const [browser, upload] = [sizes && browserSource(key, sizes), uploadSource(key)];
  const [browserPart, uploadPart] = [formPart(browser?.content), formPart(upload.content)];
  const method = choices(
    "How is the material wrapped?",
    [
      {
        value: "browser",
        label: "Wrap it in this browser",
        hint: "The browser encrypts symmetric or HMAC material with RSA-OAEP, and sends only the result.",
        disabled: !browser,
      },
      { value: "upload", label: "Upload wrapped material", hint: "You wrap it yourself, such as in an HSM." },
    ],
    { value: browser ? "browser" : "upload", onchange: update },
  );
  const source = () => (method.value === "browser" && browser) || upload;
  function update() {
    showPart(browserPart, source() === browser);
    showPart(uploadPart, source() === upload);
  }
  update();

  const options = await importOptions(key, query);
  const onSubmit = async () => {
    const values = options.values();
    const wrapped = await source().wrapped();
    stopIfCanceled(signal, "The key material was not imported.");
    await call("ImportKeyMaterial", { KeyId, ...wrapped, ...values }).send();
    toast("The key material was imported.");
    if (signal.aborted) return;
    navigate(href(values.ImportType === "NEW_KEY_MATERIAL" ? ["keys", KeyId, "rotation"] : ["keys", KeyId]));
  };
  const equivalent = commandsOf(() => [
    call("GetParametersForImport", { KeyId, ...source().wrapping() }),
    call("ImportKeyMaterial", { KeyId, ImportToken: "", EncryptedKeyMaterial: "", ...options.values() }),
  ]);
  return page(
    header,
    notice(
      "warning",
      "Keep your own copy of the material",
      "Concord never returns it. If it expires or is deleted, only the same bytes make the key usable again.",
      metadata?.MultiRegion && " Import the same bytes in every region of this key.",
    ),
    card(
      { title: "Material and wrapping" },
      form(
        { submit: "Import key material", onSubmit, secondary: linkButton("Cancel", href(["keys", KeyId])) },
        options.target,
        method,
        browserPart,
        uploadPart,
        options.content,
        equivalent,
      ),
    ),
  );
}
