// AWS Signature Version 4 for `POST /`, with Web Crypto.

import { toHex, utf8 } from "../shared/format.js";

/**
 * Credentials without their secret. Scripts can use the signing keys, but cannot read them.
 * @typedef {object} Signer
 * @property {string} accessKeyId
 * @property {string} [token]
 * @property {Map<string, CryptoKey>} keys The signing key for each `DAY/REGION/SERVICE`.
 *
 * @typedef {{ accessKeyId: string, secretAccessKey: string, token?: string }} Credentials
 */

const DAY_MS = 86_400_000;

/** @param {BufferSource} bytes */
function hmacKey(bytes) {
  return crypto.subtle.importKey("raw", bytes, { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
}

/**
 * @param {CryptoKey} key
 * @param {string} text
 */
function hmac(key, text) {
  return crypto.subtle.sign("HMAC", key, utf8(text));
}

/** @param {string} text */
export function sha256(text) {
  return crypto.subtle.digest("SHA-256", utf8(text));
}

/**
 * Formats a time as `20260131T235959Z`.
 * @param {Date} time
 */
function stampOf(time) {
  return time.toISOString().replace(/[-:]|\.\d+/g, "");
}

/**
 * Derives signing keys from yesterday to tomorrow, so that the secret can be forgotten. Yesterday's are needed if
 * the browser's clock has passed midnight, and the server's next response corrects it.
 * @param {Credentials} credentials
 * @param {string[]} scopes Each is `REGION/SERVICE`.
 * @param {Date} now
 * @returns {Promise<Signer>}
 */
export async function signerFor({ accessKeyId, secretAccessKey, token }, scopes, now) {
  const root = await hmacKey(utf8(`AWS4${secretAccessKey}`));
  const keys = new Map();
  for (const offsetMs of [-DAY_MS, 0, DAY_MS]) {
    const day = stampOf(new Date(now.getTime() + offsetMs)).slice(0, 8);
    for (const scope of scopes) {
      let key = root;
      for (const part of [day, ...scope.split("/"), "aws4_request"])
        key = await hmacKey(await hmac(key, part));
      keys.set(`${day}/${scope}`, key);
    }
  }
  return { accessKeyId, token, keys };
}

/**
 * Returns `headers` with those that authenticate the request. All of them are signed.
 * @param {Signer} signer
 * @param {object} request
 * @param {string} request.host
 * @param {string} request.scope `REGION/SERVICE`.
 * @param {Record<string, string>} request.headers With names in lower case.
 * @param {string} request.body
 * @param {Date} now
 */
export async function sign({ accessKeyId, token, keys }, { host, scope, headers, body }, now) {
  const stamp = stampOf(now);
  const dayScope = `${stamp.slice(0, 8)}/${scope}`;
  const key = keys.get(dayScope);
  if (!key) throw new Error(`This session cannot sign requests for ${scope}. Sign out and sign in again.`);
  const sent = { ...headers, "x-amz-date": stamp, ...(token && { "x-amz-security-token": token }) };
  const signed = Object.entries({ ...sent, host }).sort(([a], [b]) => (a < b ? -1 : 1));
  const names = signed.map(([name]) => name).join(";");
  const lines = signed.map(([name, value]) => `${name}:${value}`);
  const canonical = ["POST", "/", "", ...lines, "", names, toHex(await sha256(body))].join("\n");
  const credential = `${dayScope}/aws4_request`;
  const text = ["AWS4-HMAC-SHA256", stamp, credential, toHex(await sha256(canonical))].join("\n");
  const signature = toHex(await hmac(key, text));
  const authorization = `AWS4-HMAC-SHA256 Credential=${accessKeyId}/${credential}, SignedHeaders=${names}, Signature=${signature}`;
  return { ...sent, authorization };
}
