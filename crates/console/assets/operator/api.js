// Calls `kmsctl console`, which holds the operator's certificate. The page holds only a bearer token, which
// ends with that process and is stored for this tab alone.

/** @import { Failure, Reads, Region, Settings } from "../../types/operator.js" */
import { ApiError } from "../shared/errors.js";
import { shellQuote } from "../shared/format.js";

const TOKEN_KEY = "concord-operator-token";

/** @type {Settings} */
export const settings = { CanConfirm: false, Role: "viewer", PreferredContext: null, ConfigArgument: null };

/**
 * Exchanges a code for a token if there is one, and loads the settings.
 * @param {string | null} code
 */
export async function signIn(code) {
  if (code !== null) sessionStorage.setItem(TOKEN_KEY, (await post("sign-in", { Code: code })).Token);
  Object.assign(settings, await call({ Settings: {} }));
}

/** @param {object} body One of the calls that `kmsctl console` accepts. */
export function call(body) {
  return post("call", body);
}

/**
 * Reads from a region. The region's audit trail records the call.
 * @template {keyof Reads} Name
 * @param {Region} region
 * @param {Name} name
 * @param {Reads[Name][0]} input
 * @returns {Promise<Reads[Name][1]>}
 */
export async function read(region, name, input) {
  return await call({ Read: { Context: contextOf(region), Read: { [name]: input } } });
}

/** @param {Region} region */
export function contextOf(region) {
  if (region.Layout.Context) return region.Layout.Context;
  throw new ApiError("NoContext", `Your kmsctl.toml has no operator context for ${region.Region}.`);
}

/**
 * Returns the command line that runs `words` in a region. Words that are not strings are omitted.
 * @param {Region | undefined} region
 * @param {...(string | false | undefined)} words
 */
export function kmsctl(region, ...words) {
  const config = settings.ConfigArgument ? ["--config", settings.ConfigArgument] : [];
  const context = region ? ["-c", region.Layout.Context ?? region.Region] : [];
  const all = ["kmsctl", ...config, ...context, ...words].filter((word) => typeof word === "string");
  return all.map(shellQuote).join(" ");
}

/**
 * @param {Failure | undefined} failure
 * @param {number} [status]
 */
export function toError(failure, status) {
  const { Code = "Unavailable", Message = "The call failed.", RequestId } = failure ?? {};
  // A message can also start with a name, which keeps its spelling.
  const sentence = Message.replace(
    /^(a|another|cannot|no|nothing|only|the|there|this) /,
    (word) => word.charAt(0).toUpperCase() + word.slice(1),
  );
  return new ApiError(Code, sentence, { status, requestId: RequestId });
}

/**
 * @param {string} path
 * @param {object} body
 * @returns {Promise<any>}
 */
async function post(path, body) {
  const headers = { authorization: `Bearer ${sessionStorage.getItem(TOKEN_KEY)}` };
  let response;
  let result;
  try {
    response = await fetch(`api/${path}`, { method: "POST", headers, body: JSON.stringify(body) });
    result = await response.json();
  } catch {
    throw new ApiError("NotConnected", "kmsctl console does not respond. Check that it is still running.");
  }
  if (!response.ok) throw toError(result.Error, response.status);
  return result;
}
