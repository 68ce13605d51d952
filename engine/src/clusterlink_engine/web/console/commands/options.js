/** Convert the values of options, as users type them, to the fields of a request. */

import { ApiError } from "../api.js";

const UNITS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 };

const READERS = { duration: milliseconds, count, names: (text = "") => text.split(/[\s,]+/).filter(Boolean) };

/** Return the fields of a request for the values of some fields of `OPERATIONS`. */
export function requestFields(fields, values) {
  const request = {};
  for (const { name, type, path } of fields) {
    const [last, group] = path.split(".").reverse();
    const part = group ? (request[group] ??= {}) : request;
    part[last] = type in READERS ? READERS[type](values[name], path) : values[name];
  }
  return request;
}

/** Return a duration that the user has typed, or 0 for none. `path` names its field in an error. */
export function milliseconds(text = "", path = "") {
  const found = /^(\d+(?:\.\d+)?)\s*(ms|s|m|h)?$/.exec(text.trim() || "0");
  if (found) return Math.round(found[1] * UNITS[found[2] ?? "s"]);
  throw new ApiError(`"${text}" is not a duration. Write it like 500ms, 30s, 2m or 1h.`, { field: path });
}

function count(text = "", path = "") {
  if (/^\d*$/.test(text.trim())) return Number(text);
  throw new ApiError(`"${text}" is not a whole number.`, { field: path });
}
