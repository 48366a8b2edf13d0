/** An error that a server returned, or the failure to reach it. */
export class ApiError extends Error {
  /**
   * @param {string} code The exception's name, such as `NotFoundException`.
   * @param {string} message
   * @param {object} details
   * @param {number} [details.status] The HTTP status.
   * @param {string} [details.requestId]
   * @param {boolean} [details.denied] Whether the caller lacks a permission.
   * @param {string} [details.explanation] The address of a page that explains the denial.
   */
  constructor(code, message, { status, requestId, denied = false, explanation } = {}) {
    super(message);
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
