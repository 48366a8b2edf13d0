// Modal dialogs. The browser traps the focus in them, closes them on Escape, and returns the focus afterwards.

/** @import { Child } from "./dom.js" */
import { h, uniqueId } from "./dom.js";
import { field, form, input } from "./forms.js";
import { iconButton } from "./ui/buttons.js";
import { toastError } from "./ui/states.js";
import { button } from "./ui.js";

/** @typedef {{ title: Child, wide?: boolean }} Frame */

/**
 * Opens a dialog. `closed` resolves when it has closed and left the page.
 * @param {Frame} frame
 * @param {Child} content
 */
function open({ title, wide }, content) {
  const id = uniqueId();
  const closer = iconButton("close", "Close", () => dialog.close());
  const body = h("div", { class: "dialog-body stack" }, content);
  const dialog = h(
    "dialog",
    { class: wide ? "dialog wide" : "dialog", "aria-labelledby": id },
    h("div", { class: "dialog-header" }, h("h2", { id }, title), closer),
    body,
  );
  /** @type {Promise<void>} */
  const closed = new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve();
    });
  });
  document.body.append(dialog);
  dialog.showModal();
  const controls = [...body.querySelectorAll("input, select, textarea")];
  const first = controls.find((control) => control.matches(":enabled") && control.checkVisibility());
  if (first instanceof HTMLElement) first.focus();
  return { dialog, closed };
}

/**
 * Shows a form until `onSubmit` succeeds or the user cancels, and returns whether it succeeded.
 * @param {Frame & { submit: Child, danger?: boolean, typeToConfirm?: string, onCancel?: () => void,
 *   onSubmit: (signal: AbortSignal) => unknown }} options
 *   With `typeToConfirm`, the user must type that text before submitting. The signal is aborted when the
 *   dialog closes, after which `onSubmit` must start no further change. Only the Cancel button calls
 *   `onCancel`.
 * @param {...Child} children
 */
export async function formDialog(
  { submit, danger, typeToConfirm, onSubmit, onCancel, ...frame },
  ...children
) {
  /** @type {Promise<boolean> | boolean} */
  let succeeded = false;
  const closing = new AbortController();
  const submitAndClose = async () => {
    const attempt = (async () => onSubmit(closing.signal))();
    // Closing the dialog cannot recall a request, so the result waits for it.
    succeeded = attempt.then(
      () => true,
      () => false,
    );
    try {
      await attempt;
    } catch (error) {
      if (dialog.open) throw error;
      toastError(error);
    }
    dialog.close();
  };
  const secondary = button("Cancel", () => {
    onCancel?.();
    dialog.close();
  });
  const confirmation = typeToConfirm !== undefined && confirmationField(typeToConfirm);
  const { dialog, closed } = open(
    frame,
    form({ submit, danger, secondary, onSubmit: submitAndClose }, children, confirmation),
  );
  await closed;
  closing.abort();
  return /** @type {Promise<boolean> | boolean} */ (succeeded);
}

/** @param {string} expected */
function confirmationField(expected) {
  const control = input({ required: true });
  control.addEventListener("input", () => {
    control.setCustomValidity(control.value.trim() === expected ? "" : `Type ${expected} to confirm.`);
  });
  return field(["Type ", h("code", { class: "break" }, expected), " to confirm"], control);
}

/**
 * Shows information until the user closes it.
 * @param {Frame} frame
 * @param {...Child} children
 */
export function infoDialog(frame, ...children) {
  return open(frame, children).closed;
}
