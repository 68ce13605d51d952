/** Properties and filters as lines of text, for forms. */

/** Return properties as lines NAME=VALUE. */
export function toLines(properties = {}) {
  return Object.entries(properties)
    .map(([name, value]) => `${name}=${value}`)
    .join("\n");
}

/** Return the properties in lines NAME=VALUE. */
export function fromLines(text = "") {
  const pairs = lines(text).map((line) => {
    const [name, ...value] = line.split("=");
    if (!value.length) throw new Error(`"${line}" is not a property; write it as NAME=VALUE.`);
    return [name.trim(), value.join("=").trim()];
  });
  return Object.fromEntries(pairs);
}

const REGEX = "regex:";

/** Return filters as lines: `orders`, `orders*` for a prefix, `regex:a|b`, and `!orders` to leave names out. */
export function toFilterLines(filters = []) {
  return filters
    .map(({ name, pattern_type: pattern, filter_type: kind }) => {
      const text = { PREFIXED: `${name}*`, REGEX: REGEX + name }[pattern] ?? name;
      return kind === "EXCLUDE" ? `!${text}` : text;
    })
    .join("\n");
}

/** Return the group filters of a link. One that is enabled and includes no names copies all groups. */
export function groupFilters({ enable, group_filters: filters = [] } = {}) {
  const isAll = enable && filters.every((filter) => filter.filter_type === "EXCLUDE");
  return isAll ? [{ name: "*" }, ...filters] : filters;
}

/** Return the filters in lines. */
export function fromFilterLines(text = "") {
  return lines(text).map((line) => {
    const isExcluded = line.startsWith("!");
    const name = isExcluded ? line.slice(1) : line;
    return { ...patternOf(name), filter_type: isExcluded ? "EXCLUDE" : "INCLUDE" };
  });
}

function patternOf(text) {
  if (text.startsWith(REGEX)) return { name: text.slice(REGEX.length), pattern_type: "REGEX" };
  if (text.length > 1 && text.endsWith("*")) return { name: text.slice(0, -1), pattern_type: "PREFIXED" };
  return { name: text, pattern_type: "LITERAL" };
}

/** Return the lines of a text that are not empty. */
export function lines(text = "") {
  return text
    .split("\n")
    .map((line) => line.trim())
    .filter(Boolean);
}
