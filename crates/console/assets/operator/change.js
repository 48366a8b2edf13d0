// Requests a change, and follows it while the operator confirms it in the terminal.

/** @import { Changes, Progress, Region } from "../../types/operator.js" */
import { formDialog, infoDialog } from "../shared/dialog.js";
import { fill, h } from "../shared/dom.js";
import { ApiError } from "../shared/errors.js";
import { shellQuote } from "../shared/format.js";
import { field, input as textInput } from "../shared/forms.js";
import { codeBlock, command, notice } from "../shared/ui.js";
import { call, contextOf, settings, toError } from "./api.js";
import { isOperator } from "./role.js";

const POLL_MS = 300;

/** The exit status of `kmsctl` for a call whose outcome is unknown. */
const EXIT_UNAVAILABLE = 6;

const STAGE_TEXTS = new Map([
  ["waiting", "Waiting for your answer in the terminal"],
  ["running", "Confirmed. Waiting for the region"],
]);

/**
 * Returns the result of a change, or throws if it is declined or fails. A page cannot withdraw a request, so
 * closing the dialog does not end the wait.
 * @template {keyof Changes} Name
 * @param {Region} region
 * @param {Name} name
 * @param {Changes[Name][0]} input
 * @param {string} commandLine The equivalent command.
 * @param {string} [approval] A second operator's approval.
 * @returns {Promise<Changes[Name][1]>}
 */
export async function change(region, name, input, commandLine, approval) {
  /** @type {Progress} */
  let progress = await call({
    RequestChange: { Context: contextOf(region), Change: { [name]: input }, Approval: approval },
  });
  const stage = h("span", {}, STAGE_TEXTS.get(progress.Stage));
  const closed = infoDialog(
    { title: "Confirm in your terminal" },
    h("p", {}, "Check the request in the terminal that runs ", h("code", {}, "kmsctl console"), "."),
    promptView(progress.Description),
    h(
      "p",
      { class: "muted" },
      "To confirm, type the number that the terminal shows. To decline, press Enter there.",
    ),
    h("p", { class: "row strong", role: "status" }, h("span", { class: "spinner" }), stage),
    command(commandLine),
  );
  try {
    while (STAGE_TEXTS.has(progress.Stage)) {
      const text = STAGE_TEXTS.get(progress.Stage);
      if (stage.textContent !== text) fill(stage, text);
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      progress = await call({ ChangeProgress: { Id: progress.Id } });
    }
  } finally {
    stage.closest("dialog")?.close();
    await closed;
  }
  if (progress.Stage === "done") return /** @type {Changes[Name][1]} */ (progress.Result);
  if (progress.Error?.RequestCodes) {
    const given = await askForApproval(progress.Error.Message, progress.Error.RequestCodes);
    return change(region, name, input, commandLine, given);
  }
  if (progress.Error?.ExitCode === EXIT_UNAVAILABLE) {
    const Message = `${progress.Error.Message}. The change may have been applied, so check before you repeat it.`;
    throw toError({ ...progress.Error, Message });
  }
  if (progress.Stage === "failed") throw toError(progress.Error);
  throw progress.Stage === "declined"
    ? new ApiError("DeclinedInTheTerminal", "Nothing was changed.")
    : new ApiError("ConfirmedTooLate", "The request was more than 10 minutes old. Nothing was changed.");
}

/**
 * Shows the command for a second operator, and returns the approval that the user then enters.
 * @param {string} reason
 * @param {string[]} codes
 */
async function askForApproval(reason, codes) {
  const control = textInput({ required: true });
  let approval = "";
  const onSubmit = () => {
    approval = control.value.trim().replace(/^--approval\s+/, "");
    if (!/^[\w+-]+$/.test(approval)) throw new Error("Enter the approval that the second operator received.");
  };
  const isEntered = await formDialog(
    { title: "A second operator must approve", submit: "Continue", onSubmit },
    h("p", {}, `${reason}. Nothing has changed yet. Ask another operator to run:`),
    codeBlock(["kmsctl", "approve", ...codes].map(shellQuote).join(" "), {
      label: "command for the approver",
    }),
    field("Approval", control, {
      hint: "It is valid for 15 minutes. You confirm the change again in the terminal.",
    }),
  );
  if (!isEntered) throw new ApiError("NotApproved", "Nothing was changed.");
  return approval;
}

/** @param {Progress["Description"]} description */
function promptView({ Title, Facts, Effect }) {
  const rows = Facts.map(([label, value]) => [h("dt", {}, label), h("dd", {}, value)]);
  return h(
    "div",
    { class: "prompt" },
    h("p", { class: "strong" }, Title),
    h("dl", {}, rows),
    h("p", {}, Effect),
  );
}

/** Returns a notice for pages that offer changes, if `kmsctl console` has no terminal. */
export function readOnlyNotice() {
  const text =
    "kmsctl console runs without a terminal, so no change can be confirmed. Start it in a terminal.";
  return (
    isOperator() && !settings.CanConfirm && notice("info", "This console is read-only", h("p", {}, text))
  );
}
