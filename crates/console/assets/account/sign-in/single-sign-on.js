// OpenID Connect's authorization code flow with PKCE, followed by AssumeRoleWithWebIdentity.

/** @import { Provider } from "../config.js" */
import { ApiError } from "../../shared/errors.js";
import { fromBase64, toBase64 } from "../../shared/format.js";
import { config } from "../config.js";
import { beginSession, SESSION_SECONDS } from "../session.js";
import { sha256 } from "../sigv4.js";
import { send } from "../transport.js";
import { credentialsIn, sessionName } from "./access-key.js";

/**
 * The state that this tab keeps while the user is at the provider.
 * @typedef {{ state: string, nonce: string, verifier: string, roleArn: string, page: string }} Attempt
 */

const ATTEMPT_KEY = "concord-single-sign-on";
const RESPONSE_MS_MAX = 15_000;

const redirectUri = `${location.origin}${location.pathname}`;

/** @param {string} text */
function failure(text) {
  return new ApiError("SignInFailed", text);
}

/** @param {Uint8Array | ArrayBuffer} bytes */
function base64Url(bytes) {
  return toBase64(bytes).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

function randomText() {
  return base64Url(crypto.getRandomValues(new Uint8Array(32)));
}

/**
 * @param {string} url
 * @param {RequestInit} request
 */
async function fetchJson(url, request = {}) {
  try {
    const signal = AbortSignal.timeout(RESPONSE_MS_MAX);
    return await (await fetch(url, { ...request, credentials: "omit", signal })).json();
  } catch {
    throw failure(
      `Cannot read ${url}. The provider must be reachable, and must allow requests from ${location.origin}. ` +
        "If its token endpoint has another origin than its issuer, an operator must set token_origin.",
    );
  }
}

/**
 * @param {Provider} provider
 * @returns {Promise<{ authorization_endpoint: string, token_endpoint: string }>}
 */
async function discover({ issuer }) {
  const found = await fetchJson(`${issuer.replace(/\/$/, "")}/.well-known/openid-configuration`);
  if (found.issuer !== issuer) throw failure(`The provider names its issuer ${found.issuer}, not ${issuer}.`);
  if (
    ![found.authorization_endpoint, found.token_endpoint].every((url) => String(url).startsWith("https://"))
  ) {
    throw failure("The provider's authorization and token endpoints must use HTTPS.");
  }
  return found;
}

/**
 * Leaves for the provider's sign-in page.
 * @param {Provider} provider
 * @param {string} roleArn
 */
export async function startSingleSignOn(provider, roleArn) {
  const url = new URL((await discover(provider)).authorization_endpoint);
  /** @type {Attempt} */
  const attempt = {
    state: randomText(),
    nonce: randomText(),
    verifier: randomText(),
    roleArn,
    page: location.hash,
  };
  const parameters = {
    response_type: "code",
    client_id: provider.clientId,
    redirect_uri: redirectUri,
    scope: provider.scopes.join(" "),
    state: attempt.state,
    nonce: attempt.nonce,
    code_challenge: base64Url(await sha256(attempt.verifier)),
    code_challenge_method: "S256",
  };
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  sessionStorage.setItem(ATTEMPT_KEY, JSON.stringify(attempt));
  location.assign(url);
}

/** Begins a session if the provider has just sent the user back, and restores the address that they left. */
export async function finishSingleSignOn() {
  const response = new URLSearchParams(location.search);
  const provider = config.singleSignOn;
  if (!provider || !response.has("state")) return;
  /** @type {Attempt | null} */
  const attempt = JSON.parse(sessionStorage.getItem(ATTEMPT_KEY) ?? "null");
  sessionStorage.removeItem(ATTEMPT_KEY);
  history.replaceState(null, "", `${redirectUri}${attempt?.page ?? ""}`);
  if (
    attempt?.state !== response.get("state") ||
    (response.get("iss") ?? provider.issuer) !== provider.issuer
  ) {
    throw failure("This sign-in was already used, or was not started in this tab. Sign in again.");
  }
  const code = response.get("code");
  if (!code)
    throw failure(`The provider refused: ${response.get("error_description") ?? response.get("error")}`);
  const token = await redeem(provider, code, attempt.verifier);
  // The node verifies the token's signature, issuer and audience. Only this tab can check the nonce.
  const claims = claimsOf(token);
  if (claims.nonce !== attempt.nonce) throw failure("The provider's token belongs to another sign-in.");
  const prescribed = claims["https://aws.amazon.com/role_session_name"];
  const input = {
    RoleArn: attempt.roleArn,
    RoleSessionName: sessionName(
      String(prescribed ?? claims.email ?? claims.preferred_username ?? claims.sub),
    ),
    WebIdentityToken: token,
    DurationSeconds: SESSION_SECONDS,
  };
  const call = send({ service: "sts", operation: "AssumeRoleWithWebIdentity", input }, undefined);
  const result = await call.catch((error) => {
    throw error.denied
      ? failure(`The trust policy of ${attempt.roleArn} does not allow ${claims.sub}.`)
      : error;
  });
  await beginSession(credentialsIn(result), { roleArn: attempt.roleArn });
}

/**
 * Exchanges an authorization code for an ID token.
 * @param {Provider} provider
 * @param {string} code
 * @param {string} verifier
 * @returns {Promise<string>}
 */
async function redeem(provider, code, verifier) {
  const body = new URLSearchParams({
    grant_type: "authorization_code",
    client_id: provider.clientId,
    redirect_uri: redirectUri,
    code,
    code_verifier: verifier,
  });
  const tokens = await fetchJson((await discover(provider)).token_endpoint, { method: "POST", body });
  if (typeof tokens.id_token === "string") return tokens.id_token;
  throw failure(
    `The provider issued no ID token: ${tokens.error_description ?? tokens.error ?? "it gave no reason"}`,
  );
}

/**
 * @param {string} token
 * @returns {Record<string, unknown>}
 */
function claimsOf(token) {
  const payload = (token.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/");
  return JSON.parse(new TextDecoder().decode(fromBase64(payload)));
}
