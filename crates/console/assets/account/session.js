// The current session, which all of this origin's tabs share.

/** @import { Credentials, Signer } from "./sigv4.js" */
import { reloadWithoutDrafts } from "../shared/forms.js";
import { serverNow } from "./clock.js";
import { config, regions } from "./config.js";
import { signerFor } from "./sigv4.js";
import { deleteSession, readSession, writeSession } from "./storage.js";
import { send } from "./transport.js";
import { xmlText } from "./xml.js";

/**
 * @typedef {object} Session
 * @property {Signer} signer
 * @property {string} arn The caller's ARN.
 * @property {string} principalArn The ARN of the user or role, as policies name it.
 * @property {string} account
 * @property {string} region
 * @property {string} name
 * @property {Date} expires
 * @property {string} [userAccessKeyId] The access key that must sign IAM calls, because the session may not.
 */

export const SESSION_SECONDS = 3600;
const EXPIRY_CHECK_MS = 10_000;

/** @type {Session | undefined} */
let current;
/** The signing keys of `userAccessKeyId`. They outlast the session, so they are never stored. @type {Signer | undefined} */
let iamSigner;
/** Pending from the end of a session until the user has signed in again. @type {Promise<void> | undefined} */
let renewal;
/** @type {() => Promise<void>} */
let promptForRenewal = async () => {};
let announceSession = () => {};

const otherTabs = new BroadcastChannel("concord-session");
otherTabs.onmessage = async () => {
  const stored = await readSession();
  if (stored) adopt(stored);
  else if (current) reloadWithoutDrafts();
};

/** Returns the session, which may have ended. Pages are shown only after a sign-in. */
export function session() {
  if (!current) throw new Error("Sign in first.");
  return current;
}

/** Resolves when this or another tab has signed in. @returns {Promise<void>} */
export function nextSignIn() {
  return new Promise((resolve) => {
    announceSession = resolve;
  });
}

/** @param {Session} next */
function adopt(next) {
  // The page on display belongs to the previous identity, and so do its unfinished calls.
  if (current && current.arn !== next.arn) return reloadWithoutDrafts();
  current = next;
  announceSession();
}

/**
 * Starts a session with temporary credentials, after checking that the server accepts them.
 * @param {Credentials} credentials
 * @param {{ roleArn?: string, accessKey?: Signer }} origin `accessKey` is the user's own, if it must sign IAM calls.
 */
export async function beginSession(credentials, { roleArn, accessKey } = {}) {
  const own = ["sts", "iam", "cloudtrail"].map((service) => `${config.region}/${service}`);
  const scopes = [...own, ...regions().map((region) => `${region}/kms`)];
  const signer = await signerFor(credentials, scopes, serverNow());
  const identity = await send({ service: "sts", operation: "GetCallerIdentity", input: {} }, signer);
  const [arn, account] = [xmlText(identity, "Arn"), xmlText(identity, "Account")];
  const [, role, sessionName] = /:assumed-role\/([^/]+)\/(.+)$/.exec(arn) ?? [];
  /** @type {Session} */
  const next = {
    signer,
    arn,
    principalArn: roleArn ?? (role ? `arn:aws:iam::${account}:role/${role}` : arn),
    account,
    region: config.region,
    name: role ? `${role}/${sessionName}` : (arn.split("/").at(-1) ?? arn),
    expires: new Date(serverNow().getTime() + SESSION_SECONDS * 1000),
    userAccessKeyId: accessKey?.accessKeyId,
  };
  await writeSession(next);
  iamSigner = accessKey;
  otherTabs.postMessage("signed in");
  adopt(next);
}

/** Continues the stored session, and returns whether there is a valid one. */
export async function restoreSession() {
  const stored = await readSession();
  if (stored && stored.expires > serverNow()) current = stored;
  else if (stored) await deleteSession();
  return !!current;
}

/**
 * Calls `prompt` whenever the session has ended. It must resolve once the user has signed in again.
 * @param {() => Promise<void>} prompt
 */
export function watchSession(prompt) {
  promptForRenewal = prompt;
  // One long timer would not count the time that the computer sleeps.
  setInterval(activeSession, EXPIRY_CHECK_MS);
}

/** Returns a session that has not ended. It waits for the user to sign in again if necessary. */
export async function activeSession() {
  await (session().expires > serverNow() ? renewal : renewSession(session()));
  return session();
}

/**
 * Ends a session, unless it has already been replaced, and waits for the next one.
 * @param {Session} ended
 */
export function renewSession(ended) {
  const renew = async () => {
    iamSigner = undefined;
    const prompted = promptForRenewal();
    if ((await readSession())?.signer.accessKeyId === ended.signer.accessKeyId) await deleteSession();
    await prompted;
    renewal = undefined;
  };
  if (ended === current) renewal ??= renew();
  return renewal;
}

/** Returns the signer for IAM calls, or nothing if the user must enter their secret again. */
export function signerForIam() {
  const { userAccessKeyId, signer } = session();
  if (!userAccessKeyId) return signer;
  return iamSigner?.accessKeyId === userAccessKeyId ? iamSigner : undefined;
}

/** @param {Signer} signer */
export function useForIam(signer) {
  iamSigner = signer;
}

/** Forgets the session in all tabs. Reloading also clears whatever the pages show. */
export async function signOut() {
  await deleteSession();
  otherTabs.postMessage("signed out");
  reloadWithoutDrafts();
}
