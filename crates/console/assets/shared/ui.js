// The basic components. Those that need more code have modules of their own, and are exported here too.

/** @import { Child } from "./dom.js" */
/** @import { Time } from "./format.js" */
import { h, uniqueId } from "./dom.js";
import { ago, formatTime, shellQuote, toDate } from "./format.js";
import { icon } from "./icons.js";
import { notice } from "./ui/states.js";

export { button, linkButton, menu } from "./ui/buttons.js";
export { codeBlock, command, copyable, copyButton, download, jsonBlock } from "./ui/code.js";
export { badge, empty, errorView, load, loading, notice, toast } from "./ui/states.js";
export { tabs } from "./ui/tabs.js";

/** @typedef {import("./ui/states.js").Tone} Tone */

/**
 * A page with its heading.
 * @param {object} options
 * @param {Child} options.title
 * @param {Child} [options.subtitle]
 * @param {(readonly string[])[]} [options.crumbs] The label and address of each page above this one.
 * @param {Child} [options.badges]
 * @param {Child} [options.actions]
 * @param {...Child} children
 */
export function page({ title, subtitle, crumbs = [], badges, actions }, ...children) {
  const links = crumbs.map(([label, href]) => [h("a", { href }, label), icon("chevron-right")]);
  const heading = h(
    "div",
    { class: "page-title" },
    h("div", { class: "row" }, h("h1", { tabindex: -1 }, title), badges),
    subtitle && h("div", { class: "muted break" }, subtitle),
  );
  return h(
    "div",
    { class: "page stack" },
    h(
      "div",
      { class: "page-header" },
      links.length > 0 && h("nav", { class: "crumbs", "aria-label": "Breadcrumb" }, links),
      heading,
      actions && h("div", { class: "row" }, actions),
    ),
    children,
  );
}

/**
 * A section of a page. A `flush` card has no padding, which suits a table.
 * @param {{ title?: Child, description?: Child, actions?: Child, flush?: boolean }} options
 * @param {...Child} children
 */
export function card({ title, description, actions, flush }, ...children) {
  const id = title ? uniqueId() : undefined;
  const heading = [title && h("h2", { id }, title), description && h("div", { class: "muted" }, description)];
  return h(
    "section",
    { class: "card", "aria-labelledby": id },
    (title || description || actions) &&
      h(
        "div",
        { class: "card-header" },
        h("div", {}, heading),
        actions && h("div", { class: "row" }, actions),
      ),
    h("div", { class: flush ? "card-body flush" : "card-body stack" }, children),
  );
}

/**
 * A grid of labelled values. An entry that is not a pair is omitted, and an empty value is shown as a dash.
 * @param {(readonly Child[] | false | undefined | null | "" | 0)[]} entries
 */
export function facts(entries) {
  const items = entries.map((entry) => {
    if (!entry) return undefined;
    const [label, value] = entry;
    const isEmpty = value !== 0 && !value;
    const detail = h("dd", {}, isEmpty ? dash() : value);
    return h("div", { class: detail.textContent.startsWith("arn:") && "wide" }, h("dt", {}, label), detail);
  });
  return h("dl", { class: "facts" }, items);
}

/** The placeholder for an absent value. */
export function dash() {
  return h("span", { class: "muted" }, "–");
}

/**
 * Warns that revoking a credential does not end the sessions that it has started.
 * @param {string} text Says which sessions continue, and for how long.
 * @param {string} identity The access key ID or ARN whose block ends them.
 */
export function sessionsNotice(text, identity) {
  const block = h("code", { class: "break" }, `kmsctl blocks add ${shellQuote(identity)} --reason REASON`);
  return notice(
    "warning",
    "Existing sessions continue",
    h("p", {}, `${text} To end them now, an operator must run `, block, "."),
  );
}

/**
 * The progress of a task with several steps.
 * @param {readonly string[]} labels
 * @param {number} current The index of the current step.
 */
export function steps(labels, current) {
  const items = labels.map((label, index) =>
    h(
      "li",
      { class: index < current && "done", "aria-current": index === current && "step" },
      h("span", { class: "step-number" }, index < current ? icon("check") : index + 1),
      h("span", { class: "step-label" }, label),
      index < current && h("span", { class: "visually-hidden" }, " (done)"),
    ),
  );
  return h("ol", { class: "steps", "aria-label": "Steps" }, items);
}

/**
 * A time, with its other form as a tooltip.
 * @param {Time | undefined | null} value
 * @param {{ relative?: boolean }} options
 */
export function time(value, { relative } = {}) {
  if (value === undefined || value === null || Number.isNaN(toDate(value).getTime())) return dash();
  const datetime = toDate(value).toISOString();
  const [text, title] = relative ? [ago(value), formatTime(value)] : [formatTime(value), ago(value)];
  return h("time", { datetime, title }, text);
}
