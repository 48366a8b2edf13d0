// Text that people copy: identifiers, documents and commands.

import { fill, h } from "../dom.js";
import { messageOf } from "../errors.js";
import { icon } from "../icons.js";
import { iconButton } from "./buttons.js";

const COPIED_MS = 1500;
/** A JSON string, with the colon that makes it a member's name, or another JSON value. */
const JSON_TOKEN = /("(?:[^"\\]|\\.)*":?|\b(?:true|false|null|\d[\d.]*)\b)/;

/**
 * @param {string | (() => string)} text
 * @param {string} what The name of the copied value, such as "key ARN".
 */
export function copyButton(text, what) {
  const element = iconButton("copy", `Copy ${what}`, async () => {
    await navigator.clipboard.writeText(typeof text === "string" ? text : text());
    fill(element, icon("check"), h("span", { class: "copied", role: "status" }, "Copied"));
    setTimeout(() => fill(element, icon("copy")), COPIED_MS);
  });
  return element;
}

/**
 * An identifier with a button that copies it.
 * @param {string} text
 * @param {string} what
 */
export function copyable(text, what) {
  return h("span", { class: "copyable" }, h("span", { class: "mono break" }, text), copyButton(text, what));
}

/**
 * A block of text with a copy button. JSON is coloured.
 * @param {string} text
 * @param {object} options
 * @param {string} options.label
 * @param {readonly number[]} [options.marked] The first and the last line to highlight, counted from 1.
 */
export function codeBlock(text, { label, marked: [first = 0, last = 0] = [] }) {
  const isJson = /^\s*[{[]/.test(text);
  const lines = text.split(/(?<=\n)/).map((line) => (isJson ? colour(line) : line));
  const mark = first > 0 && h("mark", {}, lines.slice(first - 1, last));
  const content = mark ? [lines.slice(0, first - 1), mark, lines.slice(last)] : lines;
  const block = h("pre", { tabindex: 0, role: "group", "aria-label": label }, content);
  if (mark) {
    // The block can scroll only once it is part of the page.
    const observer = new ResizeObserver(() => {
      if (block.clientHeight === 0) return;
      observer.disconnect();
      if (mark.offsetTop + mark.offsetHeight > block.clientHeight) block.scrollTop = mark.offsetTop - 24;
    });
    observer.observe(block);
  }
  return h("div", { class: "code" }, block, copyButton(text, label));
}

/** @param {string} line */
function colour(line) {
  return line.split(JSON_TOKEN).map((part, index) => {
    if (index % 2 === 0) return part;
    const kind = part.endsWith(":") ? "name" : part.startsWith('"') ? "string" : "literal";
    return h("span", { class: `json-${kind}` }, part);
  });
}

/**
 * @param {unknown} value
 * @param {string} label
 */
export function jsonBlock(value, label) {
  return codeBlock(JSON.stringify(value, null, 2) ?? "null", { label });
}

/**
 * The command that does the same as a form or a view. A function is evaluated when the user opens the
 * element, and after each change in the enclosing form.
 * @param {string | (() => string)} text
 */
export function command(text) {
  const body = h("div", {});
  const summary = h("summary", {}, icon("terminal"), "Equivalent command");
  const element = h("details", { class: "command" }, summary, body);
  const update = () => {
    if (!element.open) return;
    try {
      fill(body, codeBlock(typeof text === "string" ? text : text(), { label: "command" }));
    } catch (error) {
      fill(body, h("p", { class: "muted" }, messageOf(error)));
    }
  };
  element.addEventListener("toggle", () => {
    element.closest("form")?.addEventListener("input", update);
    update();
  });
  return element;
}

/**
 * Saves data as a file.
 * @param {string} fileName
 * @param {string | Uint8Array} data
 * @param {string} type The media type.
 */
export function download(fileName, data, type = "application/octet-stream") {
  const href = URL.createObjectURL(new Blob([typeof data === "string" ? data : data.slice()], { type }));
  h("a", { href, download: fileName }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
