/** @import { Child } from "../dom.js" */
import { fill, h, uniqueId } from "../dom.js";
import { moveFocus } from "./buttons.js";
import { load } from "./states.js";

/** @typedef {{ id: string, label: string, render: () => Child | Promise<Child> }} Tab */

/**
 * Tabs whose content is built each time they are selected. The arrow keys move between them, and Enter selects.
 * @param {object} options
 * @param {string} options.label
 * @param {string} [options.selected] The id of the first tab to show.
 * @param {(id: string) => void} [options.onSelect] Called when the user selects a tab.
 * @param {(Tab | false | undefined)[]} options.tabs
 */
export function tabs({ label, selected, onSelect, tabs: given }) {
  const all = given.filter((tab) => !!tab);
  const panel = h("div", { role: "tabpanel", id: uniqueId() });
  const buttons = all.map((tab, index) => {
    const onclick = () => {
      show(index);
      onSelect?.(tab.id);
    };
    return h(
      "button",
      { type: "button", role: "tab", id: uniqueId(), "aria-controls": panel.id, onclick },
      tab.label,
    );
  });
  const show = (/** @type {number} */ chosen) => {
    for (const [index, button] of buttons.entries()) {
      button.ariaSelected = String(index === chosen);
      button.tabIndex = index === chosen ? 0 : -1;
      if (index === chosen) panel.setAttribute("aria-labelledby", button.id);
    }
    fill(
      panel,
      load(() => all[chosen]?.render()),
    );
  };
  const onkeydown = (/** @type {KeyboardEvent} */ event) => {
    if (moveFocus(event, buttons, "ArrowLeft", "ArrowRight")) event.preventDefault();
  };
  const initial = all.findIndex((tab) => tab.id === selected);
  show(Math.max(initial, 0));
  const list = h("div", { class: "tabs", role: "tablist", "aria-label": label, onkeydown }, buttons);
  // In a narrow window, the selected tab can be beyond the list's edge.
  new ResizeObserver(() => {
    const tab = list.querySelector('[aria-selected="true"]')?.getBoundingClientRect();
    list.scrollLeft += Math.max((tab?.right ?? 0) - list.getBoundingClientRect().right, 0);
  }).observe(list);
  return h("div", { class: "stack" }, list, panel);
}
