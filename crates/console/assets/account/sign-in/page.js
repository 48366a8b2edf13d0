// The sign-in page.

/** @import { Provider } from "../config.js" */
import { h } from "../../shared/dom.js";
import { field, form, input, select } from "../../shared/forms.js";
import { barePage, centredCard } from "../../shared/shell.js";
import { errorView, notice, tabs } from "../../shared/ui.js";
import { config } from "../config.js";
import { beginSession, nextSignIn } from "../session.js";
import { explainRejection, signInWithAccessKey } from "./access-key.js";
import { startSingleSignOn } from "./single-sign-on.js";

/**
 * Shows the sign-in page until there is a new session. The address does not change. For a renewal it covers the
 * current page, which therefore keeps its unsaved input.
 * @param {{ isRenewal?: boolean, problem?: unknown }} options
 */
export async function showSignIn({ isRenewal, problem }) {
  const provider = config.singleSignOn;
  const content = [
    h(
      "div",
      { class: "stack tight" },
      h("h1", {}, "Sign in"),
      h(
        "p",
        { class: "muted" },
        "Region ",
        h("span", { class: "strong" }, config.region),
        config.standIn && `, served by its stand-in ${config.standIn}`,
      ),
    ),
    isRenewal &&
      notice("info", "Your session has ended", h("p", {}, "Sign in again to continue where you were.")),
    !!problem && errorView(problem),
    provider && [singleSignOnForm(provider), h("p", { class: "divider" }, "or")],
    tabs({
      label: "Credentials",
      tabs: [
        { id: "access-key", label: "Access key", render: () => accessKeyForm(!provider) },
        { id: "temporary", label: "Temporary credentials", render: temporaryForm },
      ],
    }),
  ];
  if (!isRenewal) {
    document.title = "Sign in · Concord KMS";
    barePage(content);
    return nextSignIn();
  }
  const body = h("div", { class: "bare" }, centredCard(content));
  const cover = h("dialog", { class: "cover", "aria-label": "Sign in", closedby: "none" }, body);
  // Some browsers close a dialog on Escape regardless.
  cover.addEventListener("close", () => cover.isConnected && cover.showModal());
  document.body.append(cover);
  cover.showModal();
  await nextSignIn();
  cover.close();
  cover.remove();
}

/** @param {Provider} provider */
function singleSignOnForm(provider) {
  const label = (/** @type {string} */ arn) => `${arn.split("/").at(-1)} (account ${arn.split(":")[4]})`;
  const role = select(provider.roles.map((arn) => [arn, label(arn)]));
  const submit = `Continue with ${provider.name ?? new URL(provider.issuer).host}`;
  return form(
    { submit, onSubmit: () => startSingleSignOn(provider, role.value) },
    provider.roles.length > 1 && field("Sign in as", role),
  );
}

/** Fields for credentials. Pasting shell exports, a profile or the output of `aws sts` fills all of them. */
function credentialFields() {
  const id = input({ required: true, class: "mono", autocomplete: "username", pattern: "\\s*\\w+\\s*" });
  const secret = input({ type: "password", required: true, autocomplete: "current-password" });
  const token = input({ type: "password", required: true, pattern: "\\s*[!-~]+\\s*" });
  const names = new Map([
    [id, "access_?key_?id"],
    [secret, "secret_?access_?key"],
    [token, "session_?token"],
  ]);
  const distribute = (/** @type {ClipboardEvent} */ event) => {
    const text = event.clipboardData?.getData("text") ?? "";
    for (const [control, name] of names) {
      const value = new RegExp(`${name}["']?\\s*[=:]\\s*["']?([^\\s"']+)`, "i").exec(text)?.[1];
      if (!value) continue;
      control.value = value;
      event.preventDefault();
    }
  };
  for (const control of names.keys()) control.addEventListener("paste", distribute);
  const hint = "You can also paste AWS_… variables or a profile here.";
  return {
    id,
    token,
    fields: [field("Access key ID", id, { hint }), field("Secret access key", secret)],
    read: () => ({ accessKeyId: id.value.trim(), secretAccessKey: secret.value.trim() }),
  };
}

/** @param {boolean} takesFocus */
function accessKeyForm(takesFocus) {
  const { id, fields, read } = credentialFields();
  const role = input();
  requestAnimationFrame(() => takesFocus && !document.activeElement?.matches("input") && id.focus());
  return form(
    { submit: "Sign in", onSubmit: () => signInWithAccessKey(read(), role.value.trim()) },
    fields,
    field("Role", role, { optional: true, hint: "The name or ARN of a role to assume." }),
    h(
      "p",
      { class: "hint" },
      "The key is exchanged for a one-hour session. Its secret is not stored or sent.",
    ),
  );
}

function temporaryForm() {
  const { token, fields, read } = credentialFields();
  const onSubmit = () => beginSession({ ...read(), token: token.value.trim() }).catch(explainRejection);
  return form({ submit: "Sign in", onSubmit }, fields, field("Session token", token));
}
