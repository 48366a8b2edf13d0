/** An error that a server returned, or the failure to reach it. */
export class ApiError extends Error {
  /**
   * @param {string} code The exception's name, such as `NotFoundException`.
   * @param {string} message
   * @param {object} details
   * @param {number} [details.status] The HTTP status.
   * @param {string} [details.requestId]
   * @param {string} [details.cause] Distinguishes errors with the same code, such as `POLICY_LOCKOUT`.
   * @param {boolean} [details.denied] Whether the caller lacks a permission.
   * @param {string} [details.explanation] The address of a page that explains the denial.
   */
  constructor(code, message, { status, requestId, cause, denied = false, explanation } = {}) {
    super(message, { cause });
    this.name = "ApiError";
    this.code = code;
    this.status = status;
    this.requestId = requestId;
    this.denied = denied;
    this.explanation = explanation;
  }
}

/** An error that the user can resolve on the spot, after which the failed work can be repeated. */
export class ResolvableError extends Error {
  /**
   * @param {string} title
   * @param {string} message
   * @param {string} label The label of the button that calls `resolve`.
   * @param {() => Promise<boolean>} resolve Returns whether the cause is gone.
   */
  constructor(title, message, label, resolve) {
    super(message);
    this.title = title;
    this.label = label;
    this.resolve = resolve;
  }
}

/** @param {unknown} error */
export function messageOf(error) {
  if (error instanceof ApiError) return error.message || error.code;
  return error instanceof Error ? error.message : String(error);
}

/** Titles for the errors whose names do not read as one. @type {Record<string, string>} */
const TITLES = {
  CloudHsmClusterInUse: "Another key store uses this HSM cluster",
  CloudHsmClusterInvalidConfiguration: "The HSM cluster is misconfigured",
  CloudHsmClusterNotRelated: "The HSM cluster does not belong to this key store",
  CustomKeyStoreHasCMKs: "The key store still has keys",
  CustomKeyStoreInvalidState: "The key store's state does not allow this",
  DeleteConflict: "Still in use",
  Disabled: "The key is disabled",
  EntityAlreadyExists: "This name is taken",
  Internal: "Internal error",
  MalformedPolicyDocument: "Invalid policy",
  Serialization: "Invalid request",
  Tag: "Invalid tags",
  Throttling: "Too many requests",
  UnmodifiableEntity: "This cannot be changed here",
  UnrecognizedClient: "Session not accepted",
  Validation: "Invalid request",
  ValidationError: "Invalid request",
  XksKeyInvalidConfiguration: "The external key is misconfigured",
  XksKeyInvalidResponse: "The proxy's response about the key is invalid",
  XksProxyIncorrectAuthenticationCredential: "The proxy rejected the credentials",
  XksProxyInvalidConfiguration: "The proxy is misconfigured",
  XksProxyInvalidResponse: "The proxy's response is invalid",
};

/** @param {unknown} error */
export function titleOf(error) {
  if (!(error instanceof ApiError)) return "That did not work";
  if (error.denied) return "Access denied";
  const name = error.code.replace(/^KMS|Exception$/g, "");
  // "KMSInvalidMacException" becomes "Invalid MAC".
  const words = name
    .replace("CloudHsm", "Hsm")
    .replace(/([a-z])([A-Z])/g, "$1 $2")
    .toLowerCase()
    .replace(/^http(?=\d)/, "HTTP error ")
    .replace(/\b(arn|hsm|id|mac|uri|xks)\b/g, (acronym) => acronym.toUpperCase());
  return TITLES[name] ?? words.slice(0, 1).toUpperCase() + words.slice(1);
}
