/** Fields of forms, each with its label, its help and its error. */

import { h } from "./dom.js";

/**
 * Describe a field.
 *
 * @param {object} entry
 * @param {string} entry.name Name of the value.
 * @param {string} entry.label What the user enters.
 * @param {string} [entry.kind] text (the default), password, lines, choice, select or checkbox.
 * @param {Array<[string, string]>} [entry.options] Values and texts for choice and select.
 * @param {function(*, function(*): void): *} [entry.describe] Describes a field of another kind, from its value and
 *   `change`.
 * @param {string} [entry.help] How to fill it in.
 * @param {string} [entry.path] Path of the field in the request, by which an error of the engine is assigned to it.
 * @param {boolean} [entry.isRare] Whether a dialog folds the field away.
 * @param {*} value Current value.
 * @param {function(*): void} change Gets the new value.
 * @param {string} [wrong] Path of the field that the engine has refused.
 */
export function field(entry, value, change, wrong) {
  if (entry.describe) return entry.describe(value, change);
  const id = `field-${entry.name}`;
  const isWrong = Boolean(wrong && entry.path && wrong.startsWith(entry.path));
  const common = {
    id,
    "aria-describedby": entry.help ? `${id}-help` : null,
    "aria-invalid": isWrong ? "true" : null,
    spellcheck: "false",
    autocapitalize: "none",
    autocomplete: "off",
  };
  const help = entry.help && h("p", { class: "help", id: `${id}-help` }, entry.help);
  if (entry.kind === "checkbox") {
    const box = h("input", {
      ...common,
      type: "checkbox",
      checked: Boolean(value),
      onchange: (event) => change(event.target.checked),
    });
    return h("div", { class: "field", key: id }, h("label", { class: "check" }, box, entry.label), help);
  }
  if (entry.kind === "choice") {
    return h(
      "fieldset",
      { class: "field", key: id },
      h("legend", null, entry.label),
      entry.options.map(([option, text]) =>
        h(
          "label",
          { class: "check" },
          h("input", { type: "radio", name: id, checked: option === value, onchange: () => change(option) }),
          text,
        ),
      ),
      help,
    );
  }
  return h(
    "div",
    { class: "field", key: id },
    h("label", { for: id }, entry.label),
    control(entry, common, value, change),
    help,
  );
}

function control(entry, common, value, change) {
  const oninput = (event) => change(event.target.value);
  if (entry.kind === "select") {
    const options = entry.options.map(([option, text]) => h("option", { value: option }, text));
    return h("select", { ...common, value, onchange: oninput }, options);
  }
  if (entry.kind === "lines") return h("textarea", { ...common, rows: 3, value: value ?? "", oninput });
  const type = entry.kind === "password" ? "password" : "text";
  const autocomplete = type === "password" ? "new-password" : "off";
  return h("input", { ...common, type, autocomplete, value: value ?? "", oninput });
}
