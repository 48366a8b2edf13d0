// Buttons and menus.

/** @import { Child } from "../dom.js" */
/** @import { IconName } from "../icons.js" */
import { h, uniqueId } from "../dom.js";
import { icon } from "../icons.js";
import { toastError } from "./states.js";

/** @typedef {{ kind?: "primary" | "danger" | "quiet", icon?: IconName, small?: boolean }} Look */

/** @param {Look} look */
function classOf({ kind, small }) {
  return ["button", kind, small && "small"].filter(Boolean).join(" ");
}

/**
 * Runs `work` while `control` shows that it is busy, unless it already is. The control is not disabled,
 * because that would take the focus from it.
 * @param {HTMLElement} control
 * @param {() => unknown} work
 */
export async function whileBusy(control, work) {
  if (control.classList.contains("busy")) return;
  control.classList.add("busy");
  try {
    await work();
  } finally {
    control.classList.remove("busy");
  }
}

/**
 * A button. If `onclick` fails, a toast shows the error.
 * @param {Child} label
 * @param {() => unknown} onclick
 * @param {Look & { disabled?: boolean }} options
 */
export function button(label, onclick, options = {}) {
  const props = { type: "button", class: classOf(options), disabled: options.disabled };
  const element = h("button", props, options.icon && icon(options.icon), label);
  element.addEventListener("click", () => whileBusy(element, onclick).catch(toastError));
  return element;
}

/**
 * A button that shows only an icon.
 * @param {IconName} name
 * @param {string} label
 * @param {() => unknown} onclick
 */
export function iconButton(name, label, onclick) {
  const element = button(undefined, onclick, { kind: "quiet", icon: name, small: true });
  element.classList.add("icon-only");
  element.ariaLabel = label;
  element.title = label;
  return element;
}

/**
 * A link that looks like a button.
 * @param {Child} label
 * @param {string} href
 * @param {Look} look
 */
export function linkButton(label, href, look = {}) {
  return h("a", { class: classOf(look), href }, look.icon && icon(look.icon), label);
}

/** @typedef {{ label: Child, action: () => unknown, danger?: boolean, disabled?: boolean }} MenuItem */

/**
 * A button that opens a list of actions. The arrow keys move through them.
 * @param {Child} label
 * @param {(MenuItem | false | undefined)[]} items
 * @param {Look} look
 */
export function menu(label, items, look = {}) {
  const id = uniqueId();
  const opener = h(
    "button",
    { type: "button", class: classOf(look), id: `${id}-opener`, popovertarget: id, "aria-haspopup": "menu" },
    look.icon && icon(look.icon),
    h("span", { class: "menu-label" }, label),
    icon("chevron-down"),
  );
  const list = h("div", { class: "menu", id, popover: "auto", role: "menu", "aria-labelledby": opener.id });
  const entries = items.flatMap((item) => {
    if (!item) return [];
    const onclick = () => {
      list.hidePopover();
      opener.focus();
      whileBusy(opener, item.action).catch(toastError);
    };
    const props = { type: "button", role: "menuitem", tabindex: -1, class: item.danger && "danger" };
    return h("button", { ...props, disabled: item.disabled, onclick }, item.label);
  });
  const enabled = entries.filter((entry) => !entry.disabled);
  enabled[0]?.setAttribute("autofocus", "");
  list.append(...entries);
  list.addEventListener("beforetoggle", () => {
    const { right, left, bottom } = opener.getBoundingClientRect();
    const { clientWidth } = document.documentElement;
    const opensLeftward = left + right > clientWidth;
    list.style.top = `${bottom + scrollY + 4}px`;
    list.style.left = opensLeftward ? "auto" : `${left}px`;
    list.style.right = opensLeftward ? `${clientWidth - right}px` : "auto";
  });
  list.addEventListener("keydown", (event) => {
    if (event.key === "Tab") list.hidePopover();
    else if (moveFocus(event, enabled, "ArrowUp", "ArrowDown")) event.preventDefault();
  });
  return h("span", { class: "menu-anchor" }, opener, list);
}

/**
 * Moves the focus within `controls` for an arrow key, Home or End, and returns the control that received it.
 * @template {HTMLElement} Control
 * @param {KeyboardEvent} event
 * @param {Control[]} controls
 * @param {string} previous The key that moves back.
 * @param {string} next The key that moves forward.
 */
export function moveFocus(event, controls, previous, next) {
  const at = controls.findIndex((control) => control.matches(":focus"));
  const index = { [previous]: at - 1, [next]: (at + 1) % controls.length, Home: 0, End: -1 }[event.key];
  const target = index === undefined ? undefined : controls.at(index);
  target?.focus();
  return target;
}
