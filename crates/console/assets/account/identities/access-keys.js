// Creates, deactivates and deletes access keys. A new secret exists only in the elements that show it.

/** @import { Send } from "../keys/calls.js" */
import { infoDialog } from "../../shared/dialog.js";
import { h } from "../../shared/dom.js";
import { shellQuote } from "../../shared/format.js";
import { codeBlock, command, notice, sessionsNotice } from "../../shared/ui.js";
import { session, xmlText } from "../api.js";
import { changeDialog, confirmChange, iamCall } from "../keys/calls.js";

/** @typedef {{ UserName: string, AccessKeyId: string }} AccessKey */

/**
 * Shows a new access key as the environment of an AWS SDK.
 * @param {Element | undefined} created The result of CreateAccessKey.
 * @param {Record<string, string>} more Further variables.
 */
export function settingsView(created, more = {}) {
  const settings = {
    AWS_ACCESS_KEY_ID: xmlText(created, "AccessKey/AccessKeyId"),
    AWS_SECRET_ACCESS_KEY: xmlText(created, "AccessKey/SecretAccessKey"),
    AWS_REGION: session().region,
    AWS_DEFAULT_REGION: session().region,
    AWS_ENDPOINT_URL_KMS: location.origin,
    ...more,
  };
  const lines = Object.entries(settings).map(([name, value]) => `export ${name}=${shellQuote(value)}`);
  return [
    notice(
      "warning",
      "Copy the secret now",
      "It is shown only once. If you lose it, create another access key.",
    ),
    codeBlock(lines.join("\n"), { label: "settings" }),
    location.protocol === "https:" &&
      h(
        "p",
        { class: "muted" },
        "If a private CA issued this endpoint's certificate, also set AWS_CA_BUNDLE to that CA's file.",
      ),
  ];
}

/** @param {string} UserName */
export async function createAccessKey(UserName) {
  const create = iamCall("CreateAccessKey", { UserName });
  /** @type {Element | undefined} */
  let created;
  /** @param {Send} send */
  const onSubmit = async (send) => {
    created = await send(create);
  };
  const succeeded = await changeDialog(
    { title: "Create access key", submit: "Create access key", onSubmit },
    h("p", { class: "break" }, `Anyone who has the access key can act as ${UserName}. A user can have two.`),
    command(create.command),
  );
  if (succeeded) await infoDialog({ title: "New access key", wide: true }, settingsView(created));
  return succeeded;
}

/** @param {AccessKey} key */
function consequences({ AccessKeyId }) {
  return [
    h("p", {}, `Calls that are signed with ${AccessKeyId} will fail.`),
    sessionsNotice(
      "Sessions that were started with this access key stay valid for up to 36 hours.",
      AccessKeyId,
    ),
    AccessKeyId === session().userAccessKeyId &&
      notice("warning", "You signed in with this access key", "You will need another one to continue."),
  ];
}

/**
 * @param {AccessKey} key
 * @param {boolean} isActive
 */
export function toggleAccessKey(key, isActive) {
  const title = isActive ? "Deactivate access key" : "Activate access key";
  const Status = isActive ? "Inactive" : "Active";
  return confirmChange(
    { title, submit: title, done: `The access key is ${Status.toLowerCase()}.`, danger: isActive },
    () => [iamCall("UpdateAccessKey", { ...key, Status })],
    isActive ? consequences(key) : h("p", {}, `${key.AccessKeyId} will work again.`),
  );
}

/** @param {AccessKey} key */
export function deleteAccessKey(key) {
  const title = "Delete access key";
  return confirmChange(
    { title, submit: title, done: "The access key was deleted.", danger: true, typeToConfirm: "delete" },
    () => [iamCall("DeleteAccessKey", key)],
    consequences(key),
  );
}
