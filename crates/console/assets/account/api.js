// The calls that pages make, with the current session.

/** @import { Operations } from "../../types/kms.js" */
/** @import { AuditRecord } from "../shared/audit.js" */
/** @import { Session } from "./session.js" */
/** @import { Call } from "./transport.js" */
import { ApiError, ResolvableError } from "../shared/errors.js";
import { href } from "../shared/router.js";
import { serverNow } from "./clock.js";
import { config, regions } from "./config.js";
import { activeSession, renewSession, signerForIam } from "./session.js";
import { askForSecret } from "./sign-in/access-key.js";
import { checkStandIn, explainStandIn } from "./stand-in.js";
import { send } from "./transport.js";

export { awsCommand } from "./command.js";
export { consoleUrl, regions } from "./config.js";
export { session } from "./session.js";
export { xmlChild, xmlList, xmlText } from "./xml.js";

const REFUSALS_MAX = 200;

/** The messages of recent denials, by request id. An address must not carry text that a page shows as the server's. */
export const refusals = /** @type {Map<string, string>} */ (new Map());

/** The regions that rejected a session, as they do unless the account's home region issued it. @type {Set<string>} */
const rejectingRegions = new Set();

/**
 * Calls KMS. Blobs are base64, and times are seconds since 1970.
 * @template {keyof Operations} Name
 * @param {Name} operation
 * @param {Operations[Name]["input"]} input
 * @param {Pick<Call, "region" | "signal" | "invocationId">} options
 * @returns {Promise<Operations[Name]["output"]>}
 */
export async function kms(operation, input, options = {}) {
  const { region = config.region } = options;
  if (!regions().includes(region)) {
    const text = `This console does not know the region ${region}. An operator can add it to console.regions in kmsd.toml.`;
    throw new ApiError("UnknownRegion", text);
  }
  return call({ ...options, service: "kms", operation, input });
}

/**
 * Calls IAM, and returns the response's result element.
 * @param {string} operation
 * @param {Record<string, string | boolean>} input
 * @param {string} [invocationId]
 * @returns {Promise<Element>}
 */
export function iam(operation, input = {}, invocationId = undefined) {
  return call({ service: "iam", operation, input, invocationId });
}

/**
 * Returns one page of this region's audit records, newest first. `unsearched` describes the nodes that did not
 * respond, whose records are missing.
 * @param {object} search
 * @param {readonly string[]} [search.attribute] A lookup attribute's key and value.
 * @param {Date} [search.start]
 * @param {Date} [search.end]
 * @param {number} [search.limit] At most 50.
 * @param {string} [search.next]
 * @param {AbortSignal} [search.signal]
 * @returns {Promise<{ records: AuditRecord[], next?: string, unsearched: string[] }>}
 */
export async function lookupEvents({ attribute, start, end, limit, next, signal }) {
  const input = {
    LookupAttributes: attribute && [{ AttributeKey: attribute[0], AttributeValue: attribute[1] }],
    StartTime: start && start.getTime() / 1000,
    EndTime: end && end.getTime() / 1000,
    MaxResults: limit,
    NextToken: next,
  };
  /** @type {{ Events: { CloudTrailEvent: string }[], NextToken?: string }} */
  const page = await call({ service: "cloudtrail", operation: "LookupEvents", input, signal });
  /** @type {AuditRecord[]} */
  const all = page.Events.map((event) => JSON.parse(event.CloudTrailEvent));
  const isPlaceholder = (/** @type {AuditRecord} */ record) => record.eventName === "NodeNotSearched";
  return {
    records: all.filter((record) => !isPlaceholder(record)),
    next: page.NextToken,
    unsearched: all.filter(isPlaceholder).map((record) => record.errorMessage ?? ""),
  };
}

/**
 * Sends a call. If the session has ended, it waits for the user to sign in again, and repeats the call.
 * @param {Call} request
 */
async function call(request) {
  const { region = config.region } = request;
  for (;;) {
    const session = await activeSession();
    if (!config.standIn) rejectingRegions.delete(config.region);
    if (config.standIn && request.service === "cloudtrail") {
      const text = `Only ${region} can search its audit trail. The calls that ${config.standIn} serves are in the event history of that region's console.`;
      throw new ApiError("HistoryUnavailable", text);
    }

    const needsAccessKey = request.service === "iam" || rejectingRegions.has(region);
    const signer = needsAccessKey ? signerForIam() : session.signer;
    if (!signer) {
      const text = `${request.service === "iam" ? "IAM" : region} requires your access key itself, and the console never stores its secret.`;
      throw new ResolvableError(
        "Your secret access key is needed",
        text,
        "Enter secret access key",
        askForSecret,
      );
    }
    try {
      return await send(request, signer);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;

      // The load balancer may have switched regions since the last call.
      await checkStandIn();
      if (config.standIn && request.service === "cloudtrail") continue;

      // A region that admits the session as a guest denies it every management call.
      const isGuest = error.cause === "GUEST_SESSION";
      const isRejected = isGuest || /^(UnrecognizedClient|InvalidClientTokenId)/.test(error.code);
      const isDirect = region === config.region && !config.standIn;
      if (error.code.startsWith("ExpiredToken") || (isRejected && isDirect && !isGuest)) {
        await renewSession(session);
        continue;
      }
      if (isRejected && !isDirect && !needsAccessKey && session.userAccessKeyId) {
        rejectingRegions.add(region);
        continue;
      }
      if (isRejected && region === config.region) throw foreignSessionError(session);
      if (isRejected) {
        const text = `${region} does not accept this session. Use that region's console, or the console of the account's home region.`;
        throw new ApiError("UnrecognizedClientException", text, {
          status: error.status,
          requestId: error.requestId,
        });
      }
      if (region === config.region) explainStandIn(error, request.operation);
      if (error.denied) offerExplanation(error, region, signer.accessKeyId);
      throw error;
    }
  }
}

/**
 * The error for a session that a stand-in has issued and its partner rejects, or the reverse.
 * @param {Session} session
 */
function foreignSessionError(session) {
  const text = "A session may not survive a switch between a region and its stand-in.";
  return new ResolvableError("Session not accepted", text, "Sign in again", async () => {
    await renewSession(session);
    return true;
  });
}

/**
 * Links a denial to the page that finds its audit record.
 * @param {ApiError} error
 * @param {string} region
 * @param {string} accessKey
 */
function offerExplanation(error, region, accessKey) {
  const request = error.requestId ?? "";
  refusals.set(request, error.message);
  if (refusals.size > REFUSALS_MAX) refusals.delete(refusals.keys().next().value ?? "");
  error.explanation = href(["denied"], { request, region, accessKey, at: serverNow().toISOString() });
}
