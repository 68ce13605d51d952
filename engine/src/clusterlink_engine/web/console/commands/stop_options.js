/** Options of a promote or reverse. */

import { ApiError } from "../api.js";

const UNITS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 };

/** Fields of the options, by name. */
export const OPTIONS = {
  together: { name: "together", label: "Change all topics at one moment, or none", kind: "checkbox" },
  block_producers: {
    name: "block_producers",
    label: "Block the producers of the source until you unblock them",
    kind: "checkbox",
  },
  quiet_for: {
    name: "quiet_for",
    label: "Wait until the source is quiet for",
    help: "A duration such as 30s or 2m. Use it for producers that write only now and then.",
    path: "options.quiet_for_ms",
    isRare: true,
  },
  ignore_groups: {
    name: "ignore_groups",
    label: "Do not wait for consumer groups",
    kind: "checkbox",
    help: "Groups that still work at the source process records again when they move.",
    isRare: true,
  },
  ignore_transactions: {
    name: "ignore_transactions",
    label: "Go on if the engine cannot see open transactions",
    kind: "checkbox",
    help: "The engine can wait for them only if it may describe all transactional ids.",
    isRare: true,
  },
};

/** Return the fields of a request for the values of these options. */
export function stopRequest({ quiet_for, block_producers, ignore_groups, ...others }) {
  return { ...others, options: { quiet_for_ms: milliseconds(quiet_for), block_producers, ignore_groups } };
}

/** Return a duration that the user has typed, or 0 for none. `path` names its field in an error. */
export function milliseconds(text = "", path = OPTIONS.quiet_for.path) {
  const found = /^(\d+(?:\.\d+)?)\s*(ms|s|m|h)?$/.exec(text.trim() || "0");
  if (found) return Math.round(found[1] * UNITS[found[2] ?? "s"]);
  throw new ApiError(`"${text}" is not a duration. Write it like 500ms, 30s, 2m or 1h.`, { field: path });
}
