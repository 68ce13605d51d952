/** Convert the values of options, as users type them, to the fields of a request. */

import { ApiError } from "../api.js";

const READERS = { duration: typedDuration, count, names: (text = "") => text.split(/[\s,]+/).filter(Boolean) };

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

/** Return a duration that the user has typed, for a field of milliseconds. The engine parses it, and needs its unit. */
export function typedDuration(text = "") {
  const typed = text.trim() || "0";
  return Number.isNaN(Number(typed)) ? typed : `${typed}s`;
}

function count(text = "", path = "") {
  if (/^\d*$/.test(text.trim())) return Number(text);
  throw new ApiError(`"${text}" is not a whole number.`, { field: path });
}
