// Badges, notices, and the loading, empty and error states.

/** @import { Child } from "../dom.js" */
/** @import { IconName } from "../icons.js" */
import { h, refill } from "../dom.js";
import { ApiError, messageOf, ResolvableError, titleOf } from "../errors.js";
import { icon } from "../icons.js";
import { button, iconButton } from "./buttons.js";

/** @typedef {"ok" | "warning" | "danger" | "info" | "neutral"} Tone */

/** @type {Record<Tone, IconName>} */
const TONE_ICONS = { ok: "ok", warning: "warning", danger: "error", info: "info", neutral: "info" };
const TOAST_MS = 6000;
const TOASTS_MAX = 3;

/**
 * @param {Child} text
 * @param {Tone} tone
 */
export function badge(text, tone = "neutral") {
  return h("span", { class: `badge tone-${tone}` }, tone !== "neutral" && icon(TONE_ICONS[tone]), text);
}

/**
 * @param {Tone} tone
 * @param {Child} title
 * @param {...Child} children
 */
export function notice(tone, title, ...children) {
  const body = h("div", { class: "notice-body" }, title && h("p", { class: "strong" }, title), children);
  return h("div", { class: `notice tone-${tone}` }, icon(TONE_ICONS[tone]), body);
}

const toasts = h("div", { class: "toasts", role: "status" });

/**
 * Reports the result of an action. An error stays until it is dismissed or the user leaves the page.
 * @param {Child} text
 * @param {Tone} tone
 */
export function toast(text, tone = "ok") {
  const element = notice(tone, undefined, text);
  const dismiss = () => element.remove();
  element.append(iconButton("close", "Dismiss", dismiss));
  if (!toasts.isConnected) document.body.append(toasts);
  if (toasts.childElementCount >= TOASTS_MAX) toasts.firstElementChild?.remove();
  toasts.append(element);
  if (tone === "danger") addEventListener("hashchange", dismiss, { once: true });
  else setTimeout(dismiss, TOAST_MS);
}

/** @param {unknown} error */
export function toastError(error) {
  toast(
    [h("p", { class: "strong" }, titleOf(error)), h("p", {}, messageOf(error)), whyLink(error)],
    "danger",
  );
}

/** @param {{ title: Child, text?: Child, action?: Child, icon?: IconName }} options */
export function empty({ title, text, action, icon: name = "search" }) {
  return h(
    "div",
    { class: "empty" },
    h("span", { class: "empty-icon" }, icon(name)),
    h("p", { class: "strong" }, title),
    text && h("p", { class: "muted" }, text),
    action,
  );
}

export function loading(label = "Loading") {
  return h("div", { class: "loading", role: "status" }, h("span", { class: "spinner" }), label);
}

/** @param {unknown} error */
function whyLink(error) {
  const href = error instanceof ApiError && error.explanation;
  return href && h("a", { href }, "Why was this denied?");
}

/**
 * Shows an error with what the user can do about it. The `compact` form fits a table cell.
 * @param {unknown} error
 * @param {{ retry?: () => unknown, compact?: boolean }} options
 * @returns {HTMLElement}
 */
export function errorView(error, { retry, compact } = {}) {
  if (error instanceof ResolvableError) {
    const resolve = async () => {
      if (await error.resolve()) await (retry ? retry() : view.remove());
    };
    const action = h("div", { class: "row" }, button(error.label, resolve, { small: true }));
    const view = compact ? action : notice("info", error.title, h("p", {}, error.message), action);
    return view;
  }
  const api = error instanceof ApiError ? error : undefined;
  const tone = api?.denied ? "warning" : "danger";
  if (compact) {
    const props = { class: `inline-error tone-${tone}`, title: messageOf(error) };
    const content = [icon(api?.denied ? "lock" : "error"), api ? titleOf(error) : "Not available"];
    return api?.explanation
      ? h("a", { ...props, href: api.explanation }, content)
      : h("span", props, content);
  }
  const actions = [
    whyLink(error),
    retry && !api?.denied && button("Retry", retry, { small: true, icon: "refresh" }),
    api?.requestId && h("span", { class: "small muted" }, `${api.code} · request ${api.requestId}`),
  ].filter(Boolean);
  const footer = actions.length > 0 && h("div", { class: "row" }, actions);
  const view = notice(tone, titleOf(error), h("p", {}, messageOf(error)), footer);
  view.role = "alert";
  return view;
}

/**
 * Shows a loading state, and then what `produce` returns or the error that it throws. A failure therefore
 * spoils only this part of the page. `reload` keeps the old content until the new content is ready.
 * @param {() => Child | Promise<Child>} produce
 * @param {{ compact?: boolean }} options
 * @returns {HTMLElement & { reload: () => Promise<void> }}
 */
export function load(produce, { compact } = {}) {
  const element = compact
    ? h("span", {}, h("span", { class: "skeleton" }, h("span", { class: "visually-hidden" }, "Loading")))
    : h("div", { class: "loaded stack" }, loading());
  let newest = 0;
  const reload = async () => {
    newest += 1;
    const attempt = newest;
    element.ariaBusy = "true";
    /** @type {Child} */
    let content;
    try {
      content = await produce();
    } catch (error) {
      content = errorView(error, { retry: reload, compact });
    }
    if (attempt !== newest) return;
    refill(element, content);
    element.ariaBusy = null;
  };
  element.ariaBusy = "true";
  // Start later, so that `produce` can refer to the returned element.
  queueMicrotask(reload);
  return Object.assign(element, { reload });
}
