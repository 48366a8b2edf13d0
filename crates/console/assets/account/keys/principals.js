// Controls for choosing users and roles. Each still accepts a typed ARN if the caller may not list them.

import { fill, h, uniqueId } from "../../shared/dom.js";
import { input } from "../../shared/forms.js";
import { load } from "../../shared/ui.js";
import { listPrincipals } from "../identities/principals.js";
import { none } from "./parts.js";

/** @typedef {Awaited<ReturnType<typeof listPrincipals>>} Principals */

/** The most principals that a picker shows at a time. */
const SHOWN_MAX = 50;

/**
 * Returns suggestions for inputs of ARNs, which name them in their `list` attribute.
 */
export function principalSuggestions() {
  const list = h("datalist", { id: uniqueId() });
  listPrincipals().then(
    (principals) =>
      fill(
        list,
        principals.map(({ arn }) => h("option", { value: arn })),
      ),
    // The inputs work without suggestions.
    () => {},
  );
  return list;
}

/**
 * @param {HTMLDataListElement} suggestions
 * @param {{ required?: boolean, value?: string }} [props]
 */
export function principalInput(suggestions, props) {
  return input({ ...props, list: suggestions.id });
}

/**
 * Returns a list in which users and roles can be checked, and a function that reads their ARNs.
 * @param {string} legend
 * @param {string} hint
 * @param {Principals} known The account's principals. Pickers may share this list.
 */
export function principalPicker(legend, hint, known) {
  /** @type {Set<string>} */
  const chosen = new Set();
  const label = "Filter by name, or enter an ARN";
  const filter = input({ type: "search", placeholder: label, "aria-label": label });
  const list = h("div", { class: "picker-list" });

  /** @type {(arn: string, name: string, kind: string) => HTMLElement} */
  const row = (arn, name, kind) => {
    const box = h("input", { type: "checkbox", checked: chosen.has(arn) });
    box.addEventListener("change", () => (box.checked ? chosen.add(arn) : chosen.delete(arn)));
    return h("label", {}, box, h("span", { class: "break" }, name), none(kind));
  };

  function render() {
    const text = filter.value.trim();
    const matching = known.filter(
      ({ arn, name }) => chosen.has(arn) || arn === text || name.toLowerCase().includes(text.toLowerCase()),
    );
    const shown = matching.filter(({ arn }, index) => index < SHOWN_MAX || chosen.has(arn));
    const typed = /^arn:[\w-]+:(iam|sts)::\d{12}:\S+$/.test(text) ? [text] : [];
    const others = [...new Set([...chosen, ...typed])].filter(
      (arn) => !known.some((each) => each.arn === arn),
    );
    fill(
      list,
      others.map((arn) => row(arn, arn, "ARN")),
      shown.map(({ arn, name, kind }) => row(arn, name, kind === "user" ? "User" : "Role")),
      matching.length > shown.length &&
        h("p", {}, none(`Filter to see ${matching.length - shown.length} more.`)),
      others.length + shown.length === 0 &&
        h("p", {}, none("No matching users or roles. Enter an ARN to add it.")),
    );
  }

  filter.addEventListener("input", render);
  filter.addEventListener("keydown", (event) => event.key === "Enter" && event.preventDefault());
  render();
  const element = h(
    "fieldset",
    { class: "picker" },
    h("legend", {}, legend),
    h("p", { class: "hint" }, hint),
    filter,
    list,
  );
  return { element, render, values: () => [...chosen] };
}

/**
 * Loads the account's principals into `known`. The element shows why, if that fails.
 * @param {Principals} known
 * @param {() => void} onLoad
 */
export function loadPrincipals(known, onLoad) {
  return load(async () => {
    known.splice(0, known.length, ...(await listPrincipals()));
    onLoad();
    return undefined;
  });
}
