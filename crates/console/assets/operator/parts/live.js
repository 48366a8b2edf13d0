// Views that follow the status. They are updated in place, so that the focus, selected text and scroll
// positions survive each poll.

/** @import { Status } from "../../../types/operator.js" */
/** @import { Child } from "../../shared/dom.js" */
import { h } from "../../shared/dom.js";
import { formatTime } from "../../shared/format.js";
import { button, load, loading, notice } from "../../shared/ui.js";
import { connectionError, watch } from "../status.js";

/**
 * Shows what `render` returns for each new status. Elements keep their first listeners, so wrap a control
 * whose behaviour depends on the status in `keyed`.
 * @param {AbortSignal} signal
 * @param {(status: Status) => Child} render
 */
export function live(signal, render) {
  const element = h("div", { class: "stack live" }, loading());
  watch(signal, (status) => updateChildren(element, h("div", {}, render(status))));
  return element;
}

/**
 * Marks content that is kept as it is while `key` stays the same, and replaced when it changes.
 * @param {string} key
 * @param {...Child} children
 */
export function keyed(key, ...children) {
  return h("div", { class: "contents", "data-key": key }, children);
}

/**
 * Changes the children of `parent` to equal those of `wanted`.
 * @param {Node} parent
 * @param {Node} wanted
 */
export function updateChildren(parent, wanted) {
  const children = [...wanted.childNodes];
  for (const [index, child] of children.entries()) {
    const present = parent.childNodes[index];
    if (present) update(present, child);
    else parent.appendChild(child);
  }
  for (const extra of [...parent.childNodes].slice(children.length)) extra.remove();
}

/**
 * @param {ChildNode} node
 * @param {ChildNode} wanted
 */
function update(node, wanted) {
  if (!(node instanceof Element && wanted instanceof Element)) {
    if (!node.isEqualNode(wanted)) node.replaceWith(wanted);
  } else if (node.tagName !== wanted.tagName || identityOf(node) !== identityOf(wanted)) {
    node.replaceWith(wanted);
  } else if (!node.hasAttribute("data-key")) {
    // The user opens and closes a `details` element.
    for (const name of new Set([...node.getAttributeNames(), ...wanted.getAttributeNames()])) {
      const value = wanted.getAttribute(name);
      if (name === "open" || value === node.getAttribute(name)) continue;
      if (value === null) node.removeAttribute(name);
      else node.setAttribute(name, value);
    }
    updateChildren(node, wanted);
  }
}

/**
 * An element is reused only for content with the same `data-key` or `data-id`. The latter is updated in
 * place.
 * @param {Element} element
 */
function identityOf(element) {
  return element.getAttribute("data-key") ?? element.getAttribute("data-id");
}

/** @param {Date} date */
function clockTime(date) {
  return h(
    "time",
    { datetime: date.toISOString(), title: formatTime(date) },
    date.toLocaleTimeString("en-US", { hourCycle: "h23" }),
  );
}

/**
 * The time of the status, for a page's header.
 * @param {AbortSignal} signal
 */
export function liveClock(signal) {
  return live(signal, (status) => {
    const state = connectionError() ? "tone-danger" : "tone-ok";
    return h(
      "span",
      { class: `clock small muted ${state}` },
      h("span", {}, connectionError() ? "Last seen " : "Live at ", clockTime(new Date(status.Time))),
    );
  });
}

/**
 * A warning while the status is outdated or incomplete.
 * @param {Status} status
 */
export function outdatedNotice(status) {
  if (connectionError()) {
    const text = `This page shows the state of ${formatTime(status.Time)}. Start kmsctl console again, and open its link.`;
    return notice("danger", "kmsctl console does not respond", h("p", {}, text));
  }
  return (
    status.Pending.length > 0 &&
    notice("info", undefined, `Waiting for ${status.Pending.join(", ")} to respond.`)
  );
}

/**
 * Like `load`, for figures that are not polled because reading them is audited. `controls` shows when they
 * were read, beside a button that reads them again.
 * @param {() => Promise<Child>} produce
 */
export function snapshot(produce) {
  const age = h("span", { class: "small muted" });
  const view = load(async () => {
    const content = await produce();
    age.replaceChildren("As of ", clockTime(new Date()));
    return content;
  });
  return { view, controls: [age, button("Refresh", view.reload, { icon: "refresh" })] };
}
