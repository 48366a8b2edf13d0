// Reads key material and wraps it in the browser, so that it never leaves the browser in plain form.

import { fromBase64, fromHex, toBase64 } from "../../shared/format.js";
import { SYMMETRIC } from "./model.js";

/** The parameters that the browser wraps with. */
export const BROWSER_WRAPPING = { WrappingAlgorithm: "RSAES_OAEP_SHA_256", WrappingKeySpec: "RSA_3072" };

/**
 * Returns the least and most bytes of a key spec's material, or `undefined` if it is a private key.
 * @param {string} spec
 * @returns {[number, number] | undefined}
 */
export function materialSizes(spec) {
  if (spec === SYMMETRIC) return [32, 32];
  if (!spec.startsWith("HMAC_")) return undefined;
  const bits = Number(spec.slice("HMAC_".length));
  return [bits / 8, 128];
}

/** @param {[number, number]} sizes */
export function describeSizes([least, most]) {
  return least === most ? `exactly ${least} bytes` : `${least} to ${most} bytes`;
}

/**
 * Decodes pasted material. The error never quotes it.
 * @param {string} text
 * @param {string} encoding "hex" or "base64". It is not guessed, because some texts are valid in both.
 */
export function decodeMaterial(text, encoding) {
  const compact = text.replace(/\s/g, "");
  try {
    if (encoding === "base64") return fromBase64(compact);
    if (/^([0-9a-f]{2})+$/i.test(compact)) return fromHex(compact);
  } catch {
    // Reported below.
  }
  throw new Error(`The key material is not valid ${encoding}.`);
}

/**
 * Encrypts material with RSA-OAEP and SHA-256. Returns base64.
 * @param {Uint8Array<ArrayBuffer>} material
 * @param {string} publicKey A SubjectPublicKeyInfo in base64.
 */
export async function wrapMaterial(material, publicKey) {
  const algorithm = { name: "RSA-OAEP", hash: "SHA-256" };
  const key = await crypto.subtle.importKey("spki", fromBase64(publicKey), algorithm, false, ["encrypt"]);
  return toBase64(new Uint8Array(await crypto.subtle.encrypt(algorithm, key, material)));
}
