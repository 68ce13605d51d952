/** Field in which the user selects several names of a long list, with a search. */

import { h } from "./dom.js";
import { field } from "./fields.js";
import { number } from "./format.js";
import { caution } from "./parts.js";

// Further names appear when the search is narrower.
const SHOWN = 100;

/** Value of a picker in which nothing is selected. */
export const NOTHING = { search: "", chosen: [] };

/** Return the selected names. Without any, the text of the search is the name, so a picker works without its list. */
export function picked({ search, chosen }) {
  return chosen.length ? chosen : [search.trim()].filter(Boolean);
}

/**
 * Describe a picker.
 *
 * @param {object} entry Field of the search, as for `field`.
 * @param {{names?: string[], error?: string}} list Names to select from. Neither is set while they are loaded.
 * @param {{search: string, chosen: string[]}} value Current value.
 * @param {function(object): void} change Gets the new value.
 */
export function picker(entry, { names, error }, value, change) {
  const chosen = new Set(value.chosen);
  const wanted = value.search.trim().toLowerCase();
  const found = (names ?? []).filter((name) => name.toLowerCase().includes(wanted));
  const choose = (all) => change({ ...value, chosen: [...new Set(all)].sort() });
  const button = (label, all) => h("button", { type: "button", class: "small", onclick: () => choose(all) }, label);
  const box = (name) => {
    const onchange = () => choose(chosen.has(name) ? value.chosen.filter((one) => one !== name) : [...chosen, name]);
    const input = h("input", { type: "checkbox", checked: chosen.has(name), onchange });
    return h("label", { class: "check", key: name }, input, name);
  };
  const hidden = found.length > SHOWN && `${number(found.length - SHOWN)} more. Search to see them.`;
  return h(
    "div",
    { class: "field picker", key: `picker ${entry.name}` },
    field(entry, value.search, (search) => change({ ...value, search })),
    error && caution(error),
    !names && !error && h("p", { class: "quiet", role: "status" }, "Loading …"),
    names && [
      h(
        "div",
        { class: "choices", role: "group", "aria-label": entry.label },
        found.slice(0, SHOWN).map(box),
        h("p", { class: "help" }, found.length ? hidden : "Nothing to select."),
      ),
      h(
        "div",
        { class: "actions" },
        h("span", { role: "status" }, `${number(chosen.size)} of ${number(names.length)} selected`),
        found.length > 0 && button(`Select all ${number(found.length)}`, [...chosen, ...found]),
        chosen.size > 0 && button("Select none", []),
      ),
    ],
  );
}
