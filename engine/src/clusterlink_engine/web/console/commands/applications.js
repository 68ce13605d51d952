/** Options of a promote or reverse, and what previews say about producers and consumer groups. */

import { ApiError, now } from "../api.js";
import { h } from "../dom.js";
import { ago, counted, duration, offsetsAge } from "../format.js";
import { caution, someOf } from "../parts.js";

// A producer that has written within this time may still be running.
const RECENT_MS = 60_000;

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

/** Describe when the sources of mirror topics were last written. */
export function lastWrite(topics) {
  const written = latest(topics, "last_write_at");
  if (written) {
    const where = topics.length > 1 ? ` (${written.source_topic})` : "";
    return h("p", null, "The last write to the source was ", ago(written.last_write_at), `${where}.`);
  }
  if (!topics.every((topic) => topic.quiet_since)) {
    return h("p", null, "The time of the last write to the source is unknown.");
  }
  const quiet = duration(now() - Date.parse(latest(topics, "quiet_since").quiet_since));
  return h("p", null, `The last write to the source was more than ${quiet} ago, when the engine began to watch.`);
}

/** Describe the risk of a promote that neither blocks producers nor waits for silence, if some may still run. */
export function runningProducers(topics, values) {
  const isRecent = now() - Date.parse(latest(topics, "last_write_at")?.last_write_at) <= RECENT_MS;
  if (!isRecent || values.block_producers || milliseconds(values.quiet_for)) return null;
  return caution("If a producer still runs, its later records stay behind. Block the producers, or wait for silence.");
}

function latest(topics, time) {
  const known = topics.filter((topic) => topic[time]);
  return known.sort((a, b) => Date.parse(b[time]) - Date.parse(a[time]))[0];
}

/** Describe the groups that still work at the source, and what a promote or reverse does about each. */
export function groupsWithMembers(response, { ignore_groups: isIgnored }) {
  return groups("Consumer groups with members at the source:", response, (group) => {
    const left = group.records ? `has ${records(group)} left` : "has processed everything";
    if (!group.synchronized) return `${left}. The link does not copy its offsets.`;
    if (!group.records) return `${left}.`;
    return `${left}. ${isIgnored ? "It is not waited for." : "The operation waits for it."}`;
  });
}

/** Describe what each group processes again after a failover. */
export function repeatingGroups(response) {
  if (!response.groups.length && !response.groups_error) return h("p", null, "No offsets of groups were copied.");
  return groups("", response, (group) => [
    `may process up to ${records(group)} again. Its offsets are ${offsetsAge(group)}.`,
    group.may_skip_records && caution("Its offsets are ahead of its output, so it may skip records."),
  ]);
}

function groups(title, { groups: found, groups_error: error }, describe) {
  return [
    found.length > 0 && [
      title && h("p", null, title),
      someOf(found, (group) => [h("strong", null, group.name), " ", describe(group)]),
    ],
    error && caution(`Not all consumer groups are known: ${error}`),
  ];
}

function records(group) {
  return group.records < 0 ? "an unknown number of records" : counted(group.records, "record");
}
