// Calls that several pages share, and the dialog that confirms a change.

/** @import { KeyMetadata, Operations, Tag } from "../../../types/kms.js" */
/** @import { Child } from "../../shared/dom.js" */
import { formDialog } from "../../shared/dialog.js";
import { fill, h } from "../../shared/dom.js";
import { ApiError } from "../../shared/errors.js";
import { refresh } from "../../shared/router.js";
import { command, notice, toast } from "../../shared/ui.js";
import { awsCommand, iam, kms, session } from "../api.js";
import { config } from "../config.js";
import { isKeyId, parseArn, SYMMETRIC } from "./model.js";

/** The rows on one page of a list. */
export const PAGE_ROWS = 25;

/** The most entries that one call of a list operation returns. */
export const LIST_ENTRIES_MAX = 1000;

/**
 * A call that has not been sent, with its equivalent command.
 * @template [T=unknown]
 * @typedef {{ send: (invocationId?: string) => Promise<T>, command: string, input: object }} Call
 */

/**
 * @template {keyof Operations} O
 * @param {O} operation
 * @param {Operations[O]["input"]} input
 * @param {string} [region]
 * @returns {Call<Operations[O]["output"]>}
 */
export function call(operation, input, region) {
  return {
    send: (invocationId) => kms(operation, input, { region, invocationId }),
    input,
    command: awsCommand(operation, input, { region }),
  };
}

/**
 * @param {string} operation
 * @param {Record<string, string | boolean>} input
 * @returns {Call<Element>}
 */
export function iamCall(operation, input) {
  return {
    send: (invocationId) => iam(operation, input, invocationId),
    input,
    command: awsCommand(operation, input, { service: "iam" }),
  };
}

/**
 * Returns a function that sends the changes of one form. A change that failed without a verdict may have been
 * applied, so submitting it again repeats its invocation id, and it takes effect once.
 */
export function changeSender() {
  let unconfirmed = { request: "", invocationId: "" };
  /**
   * @template T
   * @param {Call<T>} change
   */
  return async (change) => {
    const request = change.command + JSON.stringify(change.input);
    const invocationId = unconfirmed.request === request ? unconfirmed.invocationId : crypto.randomUUID();
    try {
      return await change.send(invocationId);
    } catch (error) {
      if (!(error instanceof ApiError && (error.status ?? 500) < 500))
        unconfirmed = { request, invocationId };
      throw error;
    }
  };
}

/** @typedef {ReturnType<typeof changeSender>} Send */

/**
 * Like `formDialog`, but `onSubmit` gets a function that sends its changes. If it fails after a change was or
 * may have been applied, the page behind the dialog is built again, so that it does not show the earlier
 * state.
 * @param {Omit<Parameters<typeof formDialog>[0], "onSubmit"> &
 *   { onSubmit: (send: Send, signal: AbortSignal) => unknown }} options
 * @param {...Child} children
 */
export async function changeDialog({ onSubmit, ...options }, ...children) {
  const address = location.hash;
  const sender = changeSender();
  let hasChanged = false;
  let isRebuilt = false;
  /** @type {Send} */
  const send = async (change) => {
    const result = await sender(change);
    hasChanged = true;
    return result;
  };
  const submit = async (/** @type {AbortSignal} */ signal) => {
    try {
      await onSubmit(send, signal);
    } catch (error) {
      const hasNoVerdict = error instanceof ApiError && (error.status ?? 500) >= 500;
      if ((hasChanged || hasNoVerdict) && location.hash === address) {
        isRebuilt = true;
        void refresh();
      }
      throw error;
    }
  };
  const succeeded = await formDialog({ ...options, onSubmit: submit }, ...children);
  // The caller can reload only the parts of the page that it built, and those have been replaced.
  if (isRebuilt && location.hash === address) {
    document.querySelector("h1")?.focus({ preventScroll: true });
    if (succeeded) void refresh();
  }
  return succeeded;
}

/**
 * Throws if the user has left the dialog or page of a task, so that its next change does not start.
 * @param {AbortSignal | undefined} signal
 */
export function stopIfCanceled(signal, text = "No further changes were made.") {
  if (signal?.aborted) throw new ApiError("Canceled", text, { status: 400 });
}

/**
 * Describes a task that stopped halfway.
 * @param {{ label?: string, command: string }[]} done
 * @param {{ label?: string, command: string }[]} rest
 */
export function progressText(done, rest) {
  /** @type {(steps: typeof done) => string} */
  const list = (steps) => steps.map((step) => step.label ?? step.command).join("; ") || "nothing";
  return `Done: ${list(done)}. Not done: ${list(rest)}.`;
}

/**
 * Opens a dialog that sends calls in order. Resolves to whether they all succeeded.
 * @param {{ title: string, submit: string, done: string, danger?: boolean, wide?: boolean,
 *   typeToConfirm?: string, validate?: () => unknown, discard?: () => void }} options `validate` throws to
 *   reject the form. `discard` drops its draft, after a success or the Cancel button.
 * @param {() => (Call & { label?: string })[]} calls Builds the calls from the dialog's current values. If
 *   there can be several, each needs a label.
 * @param {...Child} children
 */
export async function confirmChange({ done, validate, discard, ...options }, calls, ...children) {
  const progress = h("div", { role: "status", hidden: true });
  let partial = "";
  /** @type {(send: Send, signal: AbortSignal) => Promise<void>} */
  const onSubmit = async (send, signal) => {
    await validate?.();
    const all = calls();
    for (const [index, each] of all.entries()) {
      try {
        stopIfCanceled(signal);
        await send(each);
      } catch (error) {
        if (index > 0) {
          partial = progressText(all.slice(0, index), all.slice(index));
          fill(progress, notice("warning", "Only a part of the change was made", h("p", {}, partial)));
          progress.hidden = false;
        }
        throw error;
      }
    }
  };
  const changed = await changeDialog(
    { ...options, onSubmit, onCancel: discard },
    ...children,
    progress,
    commandsOf(calls),
  );
  if (changed) discard?.();
  if (changed) toast(done);
  else if (partial) toast(partial, "danger");
  return changed;
}

/**
 * Shows the commands that are equivalent to some calls.
 * @param {() => { command: string }[]} calls
 */
export function commandsOf(calls) {
  return command(() =>
    calls()
      .map((each) => each.command)
      .join("\n"),
  );
}

/**
 * @param {unknown} error
 * @param {string} code
 */
export function hasCode(error, code) {
  return error instanceof ApiError && error.code === code;
}

/**
 * Whether a stand-in could not serve a call in place of this region.
 * @param {unknown} error
 */
export function isUnserved(error) {
  return Boolean(config.standIn) && hasCode(error, "DependencyTimeoutException");
}

/**
 * The result of a call whose failure must not fail the page.
 * @template T
 * @typedef {{ value: T, error?: undefined } | { value?: undefined, error: Error }} Outcome
 */

/**
 * @template T
 * @param {Promise<T>} promise
 * @returns {Promise<Outcome<T>>}
 */
export function settle(promise) {
  return promise.then(
    (value) => ({ value }),
    (error) => ({ error }),
  );
}

/**
 * @param {string} KeyId
 * @param {{ region?: string, signal?: AbortSignal }} [options]
 */
export async function describeKey(KeyId, options) {
  return (await kms("DescribeKey", { KeyId }, options)).KeyMetadata;
}

/**
 * Returns the names of a key's aliases. A key has fewer than one call can list.
 * @param {string} KeyId
 * @param {{ region?: string, signal?: AbortSignal }} [options]
 */
export async function aliasesOf(KeyId, options) {
  const { Aliases } = await kms("ListAliases", { KeyId, Limit: LIST_ENTRIES_MAX }, options);
  return Aliases.map((alias) => alias.AliasName);
}

/**
 * @param {string} KeyId
 * @param {string} [region]
 * @returns {Promise<Tag[]>}
 */
export async function tagsOf(KeyId, region) {
  return (await kms("ListResourceTags", { KeyId, Limit: LIST_ENTRIES_MAX }, { region })).Tags;
}

/**
 * @param {string} KeyId
 * @param {string} [region]
 */
export async function policyOf(KeyId, region) {
  return (await kms("GetKeyPolicy", { KeyId, PolicyName: "default" }, { region })).Policy;
}

/**
 * Returns all materials of a symmetric key. A key has fewer than one call can list.
 * @param {string} KeyId
 */
export async function materialsOf(KeyId) {
  const input = { KeyId, IncludeKeyMaterial: "ALL_KEY_MATERIAL", Limit: LIST_ENTRIES_MAX };
  return (await kms("ListKeyRotations", input)).Rotations;
}

/**
 * The key that a page is about. A caller who may not describe a key can still have other permissions on it.
 * A stand-in can disable a protected key with imported material, but cannot describe it.
 * @typedef {object} Key
 * @property {string} id
 * @property {string} arn
 * @property {string} KeyId What to pass to calls: the id, or the ARN of another account's key.
 * @property {Outcome<string[]>} aliases
 * @property {KeyMetadata} [metadata]
 * @property {Error} [error] Why `metadata` is absent.
 * @property {import("./model.js").KeyKind} kind Assumed to be symmetric if `metadata` is absent.
 * @property {boolean} readOnly Whether a service manages the key.
 */

/**
 * Loads a key of this region by id, ARN or alias.
 * @param {string} reference
 * @param {AbortSignal} signal
 * @returns {Promise<Key>}
 */
export async function loadKey(reference, signal) {
  const { value: metadata, error } = await settle(describeKey(reference, { signal }));
  const { region, account } = session();
  const named = parseArn(metadata?.Arn ?? reference) ?? { account, name: reference };
  const mayExist = isUnserved(error) || (error instanceof ApiError && error.denied);
  if (error && !(mayExist && isKeyId(named.name))) throw error;
  const arn = `arn:aws:kms:${region}:${named.account}:key/${named.name}`;
  const isOwn = named.account === account;
  // Listing the aliases would only wait for the same timeout.
  const aliases = () => (error && isUnserved(error) ? { error } : settle(aliasesOf(named.name, { signal })));
  return {
    id: named.name,
    arn,
    KeyId: isOwn ? named.name : arn,
    aliases: isOwn ? await aliases() : { value: [] },
    metadata,
    error,
    kind: metadata ?? { KeySpec: SYMMETRIC, KeyUsage: "ENCRYPT_DECRYPT" },
    readOnly: metadata?.KeyManager === "AWS",
  };
}
