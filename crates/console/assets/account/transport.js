// Sends one call to the node that served the page, and retries it as the AWS SDKs do.

/** @import { Signer } from "./sigv4.js" */
import { ApiError } from "../shared/errors.js";
import { noteServerTime, serverNow } from "./clock.js";
import { config } from "./config.js";
import { sign } from "./sigv4.js";
import { parseXml, xmlChild, xmlText } from "./xml.js";

/**
 * @typedef {object} Call
 * @property {keyof typeof SERVICES} service
 * @property {string} operation
 * @property {object} input
 * @property {string} [region] The region to sign for. The node forwards KMS calls for another region.
 * @property {AbortSignal} [signal]
 * @property {string} [invocationId] A change takes effect once, however often it is sent with the same id.
 */

const SERVICES = {
  kms: { target: "TrentService" },
  cloudtrail: { target: "com.amazonaws.cloudtrail.v20131101.CloudTrail_20131101" },
  iam: { version: "2010-05-08" },
  sts: { version: "2011-06-15" },
};

const RESPONSE_MS_MAX = 20_000;
const RETRY_DELAY_MS = 300;
/** A timeout takes about five seconds, so it is retried less often than throttling. */
const ATTEMPTS_MAX = { throttled: 4, transient: 2, permanent: 1 };

/**
 * Returns the parsed JSON response, or the result element of an XML response.
 * @param {Call} call
 * @param {Signer | undefined} signer
 * @returns {Promise<any>}
 */
export async function send(call, signer) {
  const invocationId = call.invocationId ?? crypto.randomUUID();
  for (let attempt = 1; ; attempt += 1) {
    const signedAt = serverNow();
    try {
      return await sendOnce({ ...call, invocationId }, signer, signedAt);
    } catch (error) {
      if (!(error instanceof ApiError) || attempt >= ATTEMPTS_MAX[kindOf(error, signedAt)]) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY_MS * 2 ** attempt * Math.random()));
  }
}

/**
 * @param {ApiError} error
 * @param {Date} signedAt
 */
function kindOf({ code, status }, signedAt) {
  if (code.startsWith("Throttling")) return "throttled";
  const wasClockCorrected = Math.abs(serverNow().getTime() - signedAt.getTime()) > 60_000;
  return status === undefined || status >= 500 || wasClockCorrected ? "transient" : "permanent";
}

/**
 * @param {Call & { invocationId: string }} call
 * @param {Signer | undefined} signer
 * @param {Date} now
 */
async function sendOnce(
  { service, operation, input, region = config.region, signal, invocationId },
  signer,
  now,
) {
  const protocol = SERVICES[service];
  const isJson = "target" in protocol;
  const body = isJson
    ? JSON.stringify(input)
    : String(new URLSearchParams({ Action: operation, Version: protocol.version, ...input }));
  /** @type {Record<string, string>} */
  let headers = {
    "amz-sdk-invocation-id": invocationId,
    "content-type": isJson ? "application/x-amz-json-1.1" : "application/x-www-form-urlencoded",
    ...(isJson && { "x-amz-target": `${protocol.target}.${operation}` }),
  };
  if (signer)
    headers = await sign(signer, { host: location.host, scope: `${region}/${service}`, headers, body }, now);
  const { status, cause, text } = await post({ headers, body }, signal);
  if (status === 200 && isJson) return JSON.parse(text || "{}");
  if (status === 200) return xmlChild(parseXml(text), `${operation}Result`);
  const { code = `HTTP${status}`, message } = readError(text);
  const denied = code.startsWith("AccessDenied");
  const fallback = `The request failed with status ${status} (${code}).`;
  throw new ApiError(code, message || fallback, { status, requestId: invocationId, cause, denied });
}

/**
 * @param {RequestInit} request
 * @param {AbortSignal | undefined} signal
 */
async function post(request, signal) {
  const signals = [AbortSignal.timeout(RESPONSE_MS_MAX), ...(signal ? [signal] : [])];
  try {
    const response = await fetch("/", { ...request, method: "POST", signal: AbortSignal.any(signals) });
    noteServerTime(response);
    const cause = response.headers.get("x-concord-cause") ?? undefined;
    return { status: response.status, cause, text: await response.text() };
  } catch {
    signal?.throwIfAborted();
    const text = `${location.host} did not respond. If you were changing something, check whether it took effect.`;
    throw new ApiError("NetworkError", text);
  }
}

/**
 * Reads an error in either protocol. A proxy's own error page has neither a code nor a message.
 * @param {string} text
 * @returns {{ code?: string, message?: string }}
 */
function readError(text) {
  if (text.startsWith("<ErrorResponse")) {
    const root = parseXml(text);
    return { code: xmlText(root, "Error/Code"), message: xmlText(root, "Error/Message") };
  }
  try {
    const { __type: code, message } = JSON.parse(text);
    return { code, message };
  } catch {
    return {};
  }
}
