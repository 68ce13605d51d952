/** Tabs of a page. They are plain links, so reloading, the back button and shared addresses work. */

import { h } from "./dom.js";
import { address, select } from "./router.js";

/**
 * Return the tab that an address shows: the one that it names, the one whose selections it has, or the first.
 *
 * @param {Array<object>} all Tabs, each with `id` and optionally `keys` (names of its selections in the address).
 * @param {Object<string, string>} query Query of the address.
 */
function currentTab(all, query) {
  const named = all.find(({ id }) => id === query.tab);
  if (query.tab) return named ?? all[0];
  const implied = all.find(({ keys }) => Object.keys(query).some((key) => keys?.includes(key.split(".")[0])));
  // Otherwise the tab would change when the user clears its filter.
  if (implied) queueMicrotask(() => select({ tab: implied.id }));
  return implied ?? all[0];
}

/**
 * Describe the links to all tabs, and the content of the current one. The links keep all filters.
 *
 * @param {Array<object>} all Tabs as for `currentTab`, also with `label`, `draw`, and optionally `mark`.
 * @param {object} context Context of the page.
 * @param {{tab: string}} seen Remembers which tab was drawn last.
 */
export function tabs(all, { path, query }, seen) {
  const current = currentTab(all, query);
  const wanted = query.tab ?? current.id;
  // A link in a problem can open a tab that is below the visible part of the page.
  if (seen.tab && seen.tab !== wanted) queueMicrotask(() => document.querySelector(".tabs [aria-current]")?.focus());
  seen.tab = wanted;
  const entry = ({ id, label, mark }) =>
    h(
      "a",
      { key: id, href: address(path, { ...query, tab: id }), "aria-current": id === current.id ? "page" : null },
      label,
      mark,
    );
  return [
    h("nav", { class: "tabs", key: "tabs", "aria-label": "Tabs" }, all.map(entry)),
    h("div", { class: "panel", key: `panel ${current.id}` }, current.draw()),
  ];
}
