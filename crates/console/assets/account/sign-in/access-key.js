// Exchanges an access key for temporary credentials, so that its secret is never stored.

/** @import { Credentials } from "../sigv4.js" */
import { formDialog } from "../../shared/dialog.js";
import { h } from "../../shared/dom.js";
import { ApiError } from "../../shared/errors.js";
import { field, input } from "../../shared/forms.js";
import { serverNow } from "../clock.js";
import { config, regions } from "../config.js";
import { beginSession, SESSION_SECONDS, session, signerForIam, useForIam } from "../session.js";
import { signerFor } from "../sigv4.js";
import { send } from "../transport.js";
import { xmlText } from "../xml.js";

/** Explanations for errors whose own messages are written for developers of SDKs. @type {Record<string, string>} */
const REJECTIONS = {
  SignatureDoesNotMatch: "The secret access key is wrong.",
  InvalidClientTokenId:
    "This region does not accept the credentials. They may be mistyped, inactive or deleted.",
  ExpiredToken: "The credentials have expired.",
};

/**
 * Throws a sign-in error in plainer words.
 * @param {unknown} error
 * @returns {never}
 */
export function explainRejection(error) {
  const text = error instanceof ApiError && REJECTIONS[error.code];
  throw text ? new ApiError("SignInFailed", text) : error;
}

/**
 * Reads the credentials in a response of STS.
 * @param {Element} result
 * @returns {Credentials}
 */
export function credentialsIn(result) {
  return {
    accessKeyId: xmlText(result, "Credentials/AccessKeyId"),
    secretAccessKey: xmlText(result, "Credentials/SecretAccessKey"),
    token: xmlText(result, "Credentials/SessionToken"),
  };
}

/**
 * Converts a person's name to a valid role session name, under which the audit trail records their calls.
 * @param {string} name
 */
export function sessionName(name) {
  return name
    .replace(/[^\w+=,.@-]/g, "-")
    .slice(0, 64)
    .padEnd(2, "-");
}

/**
 * Checks an access key, and returns its signer and its owner.
 * @param {Credentials} accessKey
 */
async function verify(accessKey) {
  const kmsScopes = regions().map((region) => `${region}/kms`);
  const signer = await signerFor(
    accessKey,
    [`${config.region}/sts`, `${config.region}/iam`, ...kmsScopes],
    serverNow(),
  );
  const call = send({ service: "sts", operation: "GetCallerIdentity", input: {} }, signer);
  const identity = await call.catch(explainRejection);
  return { signer, arn: xmlText(identity, "Arn"), account: xmlText(identity, "Account") };
}

/**
 * @param {Credentials} accessKey
 * @param {string} role The name or ARN of a role to assume, or nothing.
 */
export async function signInWithAccessKey(accessKey, role) {
  if (accessKey.accessKeyId.startsWith("ASIA")) {
    throw new ApiError(
      "SignInFailed",
      "This ID belongs to a session. Use the tab for temporary credentials.",
    );
  }
  const { signer, arn, account } = await verify(accessKey);
  const duration = { DurationSeconds: SESSION_SECONDS };
  if (!role) {
    const result = await send({ service: "sts", operation: "GetSessionToken", input: duration }, signer);
    return beginSession(credentialsIn(result), { accessKey: signer });
  }
  const roleArn = role.startsWith("arn:") ? role : `arn:aws:iam::${account}:role/${role}`;
  const request = {
    ...duration,
    RoleArn: roleArn,
    RoleSessionName: sessionName(arn.split("/").at(-1) ?? ""),
  };
  const result = await send({ service: "sts", operation: "AssumeRole", input: request }, signer);
  return beginSession(credentialsIn(result), { roleArn });
}

/** Asks for the secret of the session's access key, unless it is known, and returns whether IAM can be called. */
export async function askForSecret() {
  if (signerForIam()) return true;
  const accessKeyId = session().userAccessKeyId ?? "";
  const secret = input({ type: "password", required: true, autocomplete: "current-password" });
  const onSubmit = async () => {
    useForIam((await verify({ accessKeyId, secretAccessKey: secret.value.trim() })).signer);
  };
  return formDialog(
    { title: "Enter your secret access key", submit: "Continue", onSubmit },
    h(
      "p",
      {},
      "Enter the secret of ",
      h("code", {}, accessKeyId),
      ". This tab can then use the access key until you reload the page.",
    ),
    field("Secret access key", secret),
  );
}
