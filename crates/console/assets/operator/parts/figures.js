// Rows of headline figures, and the short lists in a region's card.

/** @import { Child } from "../../shared/dom.js" */
/** @import { Tone } from "../../shared/ui.js" */
import { h } from "../../shared/dom.js";
import { icon } from "../../shared/icons.js";

/** @param {{ label: string, value: Child, tone?: Tone | false }[]} entries */
export function figures(entries) {
  const items = entries.map(({ label, value, tone }) =>
    h(
      "div",
      { class: tone && `tone-${tone} flagged` },
      h("dt", {}, label),
      h("dd", { class: "stat" }, value, tone && icon(tone === "danger" ? "error" : "warning")),
    ),
  );
  return h("dl", { class: "figures" }, items);
}

/** @param {(readonly Child[] | false | undefined)[]} entries Each is a label and a value. */
export function lines(entries) {
  const items = entries.map((entry) => entry && h("div", {}, h("dt", {}, entry[0]), h("dd", {}, entry[1])));
  return h("dl", { class: "lines" }, items);
}
