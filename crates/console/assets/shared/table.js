// Tables. A wide one scrolls within its card.

/** @import { Child } from "./dom.js" */
import { h } from "./dom.js";
import { icon } from "./icons.js";
import { button, load } from "./ui.js";

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} label
 * @property {(row: Row) => Child} cell
 * @property {string} [class] `nowrap`, `number`, `wide`, or `actions`, which hides the label.
 * @property {string} [sort] The name of the order that a click on the heading selects.
 */

/** @typedef {{ by: string, descending: boolean }} Order */
/** @typedef {{ order: Order, onSort: (order: Order) => void }} Sorting */

/**
 * @param {{ label: string, class?: string }} column
 * @param {string} by
 * @param {Sorting} sorting
 */
function sortableHeading(column, by, { order, onSort }) {
  const isSorted = order.by === by;
  const direction = order.descending ? "descending" : "ascending";
  const onclick = () => onSort({ by, descending: isSorted && !order.descending });
  return h(
    "th",
    { scope: "col", class: column.class, "aria-sort": isSorted && direction },
    h("button", { type: "button", class: "sort", onclick }, column.label, icon("chevron-down")),
  );
}

/**
 * @template Row
 * @param {{ label: string, columns: Column<Row>[], rows: readonly Row[], empty?: Child, sorting?: Sorting }} options
 */
export function table({ label, columns, rows, empty: whenEmpty, sorting }) {
  if (rows.length === 0) {
    const isText = typeof whenEmpty === "string" || !whenEmpty;
    return isText
      ? h("p", { class: "empty muted" }, whenEmpty || "Nothing to show")
      : h("div", {}, whenEmpty);
  }
  const headings = columns.map((column) => {
    if (sorting && column.sort) return sortableHeading(column, column.sort, sorting);
    const text =
      column.class === "actions" ? h("span", { class: "visually-hidden" }, column.label) : column.label;
    return h("th", { scope: "col", class: column.class }, text);
  });
  const cells = (/** @type {Row} */ row) =>
    columns.map((column) => h("td", { class: column.class }, column.cell(row)));
  const body = rows.map((row) => h("tr", {}, cells(row)));
  return h(
    "div",
    { class: "table", tabindex: 0, role: "group", "aria-label": `${label} table` },
    h("table", { "aria-label": label }, h("thead", {}, h("tr", {}, headings)), h("tbody", {}, body)),
  );
}

/**
 * A table that fetches one page at a time. `reload` fetches the current page again.
 * @template Row
 * @param {object} options
 * @param {string} options.label
 * @param {Column<Row>[]} options.columns
 * @param {Child} [options.empty]
 * @param {Order} [options.order] The current order, which the headings change in place.
 * @param {(marker: string | undefined) => Promise<{ rows: Row[], next?: string, total?: string }>} options.fetchPage
 */
export function pagedTable({ label, columns, empty: whenEmpty, order, fetchPage }) {
  /** The markers of the current page and of those before it, except the first. @type {string[]} */
  let markers = [];
  const view = load(async () => {
    const shown = markers;
    const { rows, next, total } = await fetchPage(shown.at(-1));
    const hasPages = shown.length > 0 || !!next;
    const turnTo = (/** @type {string[]} */ target) => {
      markers = target;
      return view.reload();
    };
    const sorting = order && {
      order,
      onSort: (/** @type {Order} */ chosen) => {
        Object.assign(order, chosen);
        void turnTo([]);
      },
    };
    const pager = h(
      "div",
      { class: "pager" },
      button("Previous", () => turnTo(shown.slice(0, -1)), { small: true, disabled: shown.length === 0 }),
      h("span", { class: "muted small" }, `Page ${shown.length + 1}`),
      button("Next", () => next && turnTo([...shown, next]), { small: true, disabled: !next }),
    );
    return [
      rows.length > 0 && total && h("p", { class: "total muted small", role: "status" }, total),
      table({ label, columns, rows, sorting, empty: hasPages ? "Nothing on this page" : whenEmpty }),
      hasPages && pager,
    ];
  });
  view.classList.add("paged");
  return view;
}
