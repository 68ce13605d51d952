/**
 * Tables that users can filter and sort. On a phone each row is a card.
 *
 * Only some rows are shown at first, so a page with 1,000 mirror topics stays fast.
 */

import { h } from "./dom.js";
import { number } from "./format.js";
import { select } from "./router.js";

const PAGE = 50;
const ARROWS = { none: "", ascending: " ↑", descending: " ↓" };
// Tables that are shorter need no filter.
const SHORT = 8;

/**
 * Describe a table.
 *
 * @param {object} options
 * @param {string} options.id Name of the table in the address, where its filter and order are kept.
 * @param {string} options.label What the rows are, such as "mirror topics".
 * @param {Array} options.rows Data of the rows.
 * @param {Array<object>} options.columns Each with `title`, `cell` (content of a row), and optionally `value` (by which
 *   the rows are sorted), `numeric`, and `first` ("high" if the first click sorts the highest value first).
 * @param {function(*): string} options.key Identifies a row.
 * @param {function(*): string} [options.text] Text that the filter searches; by default the key.
 * @param {function(*): *} [options.note] Describes a text below a row, which would be too long for a column.
 * @param {Object<string, string>} options.query Query of the address.
 * @param {boolean} [options.isSearch] Whether even a short table has a filter.
 * @param {Selection} [options.selection] Rows that the user has selected, if rows can be selected. Rows that a filter
 *   hides are not selected any more, so that a command changes only what the user sees.
 * @param {function(Array): *} [options.commands] Describes the commands for the selected rows.
 */
export function table({ id, label, rows, columns, key, text = key, note, query, isSearch, selection, commands }) {
  const names = { filter: `${id}.filter`, sort: `${id}.sort`, show: `${id}.show` };
  const wanted = (query[names.filter] ?? "").toLowerCase();
  const found = wanted ? rows.filter((row) => text(row).toLowerCase().includes(wanted)) : [...rows];
  const [, isDescending, sorted] = /^(-?)(.*)$/.exec(query[names.sort] ?? "");
  const column = columns.find((candidate) => candidate.value && candidate.title === sorted);
  if (column) found.sort((a, b) => compare(column.value(a), column.value(b)) * (isDescending ? -1 : 1));
  const most = Math.max(PAGE, Number(query[names.show]) || 0);
  const shown = found.slice(0, most);
  selection?.keep(found.map(key));
  const selected = selection ? found.filter((row) => selection.keys.has(key(row))) : [];
  const hasFilter = isSearch || rows.length > SHORT || wanted;
  const head = h(
    "tr",
    { role: "row" },
    selection && h("th", { role: "columnheader", class: "choice" }, selection.all(found, key)),
    columns.map((entry) =>
      heading(entry, entry === column ? (isDescending ? "descending" : "ascending") : "none", names),
    ),
  );
  const lines = (row) => {
    const remark = note?.(row);
    return [
      h(
        "tr",
        { role: "row", key: key(row) },
        selection && h("td", { role: "cell", class: "choice" }, selection.one(key(row))),
        columns.map((entry) =>
          h(
            "td",
            { role: "cell", class: entry.numeric ? "numeric" : null, "data-title": entry.title },
            h("span", null, entry.cell(row)),
          ),
        ),
      ),
      remark &&
        h(
          "tr",
          { role: "row", class: "note", key: `note\n${key(row)}` },
          selection && h("td", { role: "cell", class: "choice" }),
          h("td", { role: "cell", colspan: columns.length }, h("span", null, remark)),
        ),
    ];
  };
  return h(
    "div",
    { class: hasFilter ? null : "short", key: `table ${id}` },
    hasFilter &&
      h(
        "div",
        { class: "filter" },
        h("input", {
          type: "search",
          placeholder: isSearch ? "Search" : "Filter",
          "aria-label": `Filter ${label}`,
          value: query[names.filter] ?? "",
          oninput: (event) => select({ [names.filter]: event.target.value, [names.show]: "" }),
        }),
        h("span", { class: "quiet", role: "status" }, `${number(found.length)} of ${number(rows.length)} ${label}`),
      ),
    selected.length > 0 && commands(selected),
    h(
      "div",
      { class: "rows" },
      h(
        "table",
        { role: "table", "aria-label": label },
        h("thead", { role: "rowgroup" }, head),
        h("tbody", { role: "rowgroup" }, shown.map(lines)),
      ),
    ),
    !found.length && h("p", { class: "quiet" }, wanted ? `No ${label} match the filter.` : `No ${label}.`),
    found.length > most &&
      h(
        "button",
        { type: "button", onclick: () => select({ [names.show]: String(most + 4 * PAGE) }) },
        `Show more (${number(found.length - most)} left)`,
      ),
  );
}

function heading(entry, order, names) {
  const next = order === "none" ? (entry.first === "high" ? "-" : "") : order === "ascending" ? "-" : "";
  const content = entry.value
    ? h(
        "button",
        { type: "button", class: "sort", onclick: () => select({ [names.sort]: `${next}${entry.title}` }) },
        entry.title,
        h("span", { "aria-hidden": "true", class: "order" }, ARROWS[order]),
      )
    : entry.title;
  return h(
    "th",
    {
      role: "columnheader",
      scope: "col",
      class: entry.numeric ? "numeric" : null,
      "aria-sort": entry.value ? order : null,
    },
    content,
  );
}

function compare(a, b) {
  return typeof a === "string" ? a.localeCompare(b) : a - b;
}

/** Rows that the user has selected, by their keys. */
export class Selection {
  /** @param {function(): void} changed Called after each change. */
  constructor(changed) {
    this.keys = new Set();
    this._changed = changed;
  }

  /** Keep only some rows selected. */
  keep(keys) {
    const known = new Set(keys);
    for (const key of this.keys) if (!known.has(key)) this.keys.delete(key);
  }

  /** Select nothing. */
  clear() {
    this.keys.clear();
    this._changed();
  }

  /** Describe the check box of a row. */
  one(key) {
    return this._box(`Select ${key}`, this.keys.has(key), false, [key]);
  }

  /** Describe the check box for all rows that match the filter. */
  all(rows, key) {
    const keys = rows.map(key);
    const count = keys.filter((entry) => this.keys.has(entry)).length;
    return this._box("Select all rows that match the filter", count > 0 && count === keys.length, count > 0, keys);
  }

  _box(label, isChecked, isPartly, keys) {
    return h("input", {
      type: "checkbox",
      "aria-label": label,
      checked: isChecked,
      indeterminate: isPartly && !isChecked,
      onchange: (event) => {
        for (const key of keys) {
          if (event.target.checked) this.keys.add(key);
          else this.keys.delete(key);
        }
        this._changed();
      },
    });
  }
}
