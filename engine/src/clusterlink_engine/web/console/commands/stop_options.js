/** Options of operations. */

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
  keep_diverged: {
    name: "keep_diverged",
    label: "Keep records that the source lacks",
    kind: "checkbox",
    help: "Copying continues behind them. The clusters differ there until retention deletes them.",
  },
  discard: {
    name: "discard",
    label: "Do not set records aside",
    kind: "checkbox",
    help: "Records that the other cluster lacks are deleted for good. This needs the role admin.",
    isRare: true,
  },
  trim: { name: "trim", label: "Delete all records of partitions that differ", kind: "checkbox", isRare: true },
  wait_for_copy: { name: "wait_for_copy", label: "Wait for the first copy", kind: "checkbox", isRare: true },
  force: { name: "force", label: "Go on although gateways use the topics", kind: "checkbox", isRare: true },
  skip_offsets: {
    name: "skip_offsets",
    label: "Offsets to skip",
    help: "Each partition goes on this many offsets after the last one known of its source, so none is used twice.",
    path: "skip_offsets",
    isRare: true,
  },
  dead_gateways: {
    name: "dead_gateways",
    label: "Dead gateways",
    help: "Names of silent gateways whose processes have ended, separated by commas.",
    path: "dead_gateways",
    isRare: true,
  },
  unattended: {
    name: "unattended",
    label: "Also move applications when this dialog is closed",
    kind: "checkbox",
    help: "Otherwise the engine goes on until they have to move, and waits for you.",
  },
  accept_risks: { name: "accept_risks", label: "Accept risks that are found later", kind: "checkbox", isRare: true },
};

/** Return the fields of a request for the values of these options. */
export function stopRequest({ quiet_for, block_producers, ignore_groups, skip_offsets, ...others }) {
  const waits = { quiet_for_ms: milliseconds(quiet_for), block_producers, ignore_groups };
  return { ...others, options: { ...waits, skip_offsets: count(skip_offsets) } };
}

/** Return the number of offsets that the user has typed, or 0 for none. */
export function count(text = "") {
  if (/^\d*$/.test(text.trim())) return Number(text);
  throw new ApiError(`"${text}" is not a whole number.`, { field: OPTIONS.skip_offsets.path });
}

/** Return a duration that the user has typed, or 0 for none. `path` names its field in an error. */
export function milliseconds(text = "", path = OPTIONS.quiet_for.path) {
  const found = /^(\d+(?:\.\d+)?)\s*(ms|s|m|h)?$/.exec(text.trim() || "0");
  if (found) return Math.round(found[1] * UNITS[found[2] ?? "s"]);
  throw new ApiError(`"${text}" is not a duration. Write it like 500ms, 30s, 2m or 1h.`, { field: path });
}
