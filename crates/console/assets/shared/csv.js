// Writes CSV that is safe to open in a spreadsheet.

/**
 * The places where a spreadsheet could start a formula: the start of a cell, or a character at which some
 * locales and import settings split cells, followed by a formula's first character.
 */
const FORMULA_START = /(^|[;\t\r\n])(?=[\s"\p{Cc}\p{Cf}]*[=+\-@＝＋－＠])/gu;

/**
 * Formats rows as in RFC 4180. An apostrophe precedes any text that could be taken for a formula.
 * @param {string[][]} rows
 */
export function toCsv(rows) {
  const cell = (/** @type {string} */ text) =>
    `"${text.replace(FORMULA_START, "$1'").replaceAll('"', '""')}"`;
  // The byte order mark makes Excel read the file as UTF-8.
  return `\ufeff${rows.map((row) => `${row.map(cell).join(",")}\r\n`).join("")}`;
}
