// Forms, built from native controls and validated by the browser.

/** @import { Child, Props } from "./dom.js" */
import { fill, h, uniqueId } from "./dom.js";
import { iconButton, whileBusy } from "./ui/buttons.js";
import { toastError } from "./ui/states.js";
import { button, errorView } from "./ui.js";

/** Browsers may send text to a spelling service, and store it for autofill. Neither suits secrets or identifiers. */
const PRIVATE = { autocomplete: "off", spellcheck: "false", autocapitalize: "off" };

/** @param {Props} props */
export function input(props = {}) {
  return h("input", { type: "text", ...PRIVATE, ...props });
}

/** @param {Props} props */
export function textarea(props = {}) {
  return h("textarea", { rows: 4, ...PRIVATE, ...props });
}

/**
 * @param {readonly (string | readonly string[])[]} options Each is a value, or a value and its label.
 * @param {Props} props
 */
export function select(options, props = {}) {
  const items = options.map((option) => {
    const [value, label] = typeof option === "string" ? [option, option] : option;
    return h("option", { value }, label);
  });
  return h("select", props, items);
}

/**
 * A control with its label.
 * @param {Child} label
 * @param {HTMLElement} control
 * @param {{ hint?: Child, optional?: boolean }} options
 */
export function field(label, control, { hint, optional } = {}) {
  control.id ||= uniqueId();
  return h(
    "div",
    { class: "field" },
    h("label", { for: control.id }, label, optional && h("span", { class: "muted" }, " (optional)")),
    control,
    hintFor(control, hint),
  );
}

/**
 * @param {HTMLElement} control
 * @param {Child} hint
 */
function hintFor(control, hint) {
  if (!hint) return undefined;
  const element = h("div", { class: "hint", id: uniqueId() }, hint);
  control.setAttribute("aria-describedby", element.id);
  return element;
}

/**
 * A checkbox or radio button with its label. The hint is not part of its name, but a click on it counts.
 * @param {HTMLInputElement} control
 * @param {Child} label
 * @param {Child} hint
 */
function labelled(control, label, hint) {
  const name = h("span", { id: uniqueId() }, label);
  control.setAttribute("aria-labelledby", name.id);
  return h("label", { class: "check" }, control, h("div", {}, name, hintFor(control, hint)));
}

/**
 * @param {Child} label
 * @param {Props} props
 * @param {Child} [hint]
 */
export function checkbox(label, props = {}, hint = undefined) {
  const control = h("input", { type: "checkbox", ...props });
  return Object.assign(labelled(control, label, hint), { input: control });
}

/**
 * Radio buttons, shown as cards. The result's `value` is that of the chosen one.
 * @param {string} legend
 * @param {readonly { value: string, label: Child, hint?: Child, disabled?: boolean }[]} options
 * @param {{ value?: string, onchange?: (value: string) => void }} settings
 */
export function choices(legend, options, { value = options[0]?.value ?? "", onchange } = {}) {
  const name = uniqueId();
  const cards = options.map((option) => {
    const choose = () => {
      element.value = option.value;
    };
    const control = h("input", {
      type: "radio",
      name,
      value: option.value,
      checked: option.value === value,
      disabled: option.disabled,
      oninput: choose,
      onchange: () => onchange?.(option.value),
    });
    return labelled(control, option.label, option.hint);
  });
  const fieldset = h("fieldset", {}, h("legend", {}, legend), h("div", { class: "choices" }, cards));
  const element = Object.assign(fieldset, { value });
  return element;
}

/**
 * An editor for a list of keys and values. `pairs()` omits blank rows, and throws if a key is missing or repeated.
 * @param {object} options
 * @param {string} options.legend
 * @param {string} options.keyLabel
 * @param {string} options.valueLabel
 * @param {string} options.addLabel
 * @param {readonly (readonly string[])[]} [options.pairs]
 */
export function pairsEditor({ legend, keyLabel, valueLabel, addLabel, pairs: initial = [] }) {
  const list = h("div", { class: "pairs" });
  /** @type {Set<[HTMLInputElement, HTMLInputElement]>} */
  const rows = new Set();
  const add = (key = "", value = "") => {
    /** @type {[HTMLInputElement, HTMLInputElement]} */
    const controls = [
      input({ value: key, "aria-label": keyLabel, placeholder: keyLabel }),
      input({ value, "aria-label": valueLabel, placeholder: valueLabel }),
    ];
    const remove = () => {
      rows.delete(controls);
      row.remove();
      adder.focus();
      list.dispatchEvent(new Event("input", { bubbles: true }));
    };
    const row = h("div", { class: "pair" }, controls, iconButton("trash", "Remove", remove));
    rows.add(controls);
    list.append(row);
    return controls[0];
  };
  const adder = button(addLabel, () => add().focus(), { icon: "plus", small: true });
  for (const [key, value] of initial) add(key, value);
  const pairs = () => {
    /** @type {Map<string, string>} */
    const found = new Map();
    for (const [{ value: key }, { value }] of rows) {
      if (!key && value) throw new Error(`${legend}: the value "${value}" has no key.`);
      if (found.has(key)) throw new Error(`${legend}: the key "${key}" appears twice.`);
      if (key) found.set(key, value);
    }
    return [...found];
  };
  return Object.assign(h("fieldset", {}, h("legend", {}, legend), list, adder), { pairs });
}

/**
 * A form with its submit button. An error from `onSubmit` is shown above the buttons, and the input is kept.
 * If the user has left the form by then, a toast shows the error.
 * @param {object} options
 * @param {Child} options.submit The submit button's label.
 * @param {boolean} [options.danger]
 * @param {() => unknown} options.onSubmit
 * @param {Child} [options.secondary] Further buttons.
 * @param {...Child} children
 */
export function form({ submit, danger, onSubmit, secondary }, ...children) {
  const problem = h("div", { class: "form-problem" });
  const submitter = h("button", { type: "submit", class: `button ${danger ? "danger" : "primary"}` }, submit);
  const actions = h("div", { class: "form-actions" }, secondary, submitter);
  const element = h("form", { class: "stack" }, children, problem, actions);
  element.addEventListener("submit", (event) => {
    event.preventDefault();
    void whileBusy(submitter, async () => {
      fill(problem);
      element.ariaBusy = "true";
      try {
        await onSubmit();
      } catch (error) {
        const isAborted = error instanceof DOMException && error.name === "AbortError";
        if (!element.isConnected && !isAborted) toastError(error);
        fill(problem, errorView(error));
        problem.scrollIntoView({ block: "nearest" });
      }
      element.ariaBusy = null;
    });
  });
  return element;
}

/**
 * Edits that have not been saved, with the text that each began from, by the name of what they edit. They
 * outlast their editors, but not the tab.
 * @type {Map<string, { base: string, text: string }>}
 */
export const drafts = new Map();
addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());

/** Reloads the page without asking about drafts, which belong to a session that has ended. */
export function reloadWithoutDrafts() {
  drafts.clear();
  location.reload();
}
