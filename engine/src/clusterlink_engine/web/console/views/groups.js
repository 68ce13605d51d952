/** Consumer groups whose offsets a link copies. */

import { call } from "../api.js";
import { counted, number, offsetsAge } from "../format.js";
import { h } from "../dom.js";
import { icon, missing, section, toTopic } from "../parts.js";
import { table } from "../table.js";

/** Return the feed with the consumer groups of a link or mirror topic. */
export function groupsFeed(request) {
  return { every: 15_000, read: (signal) => call("LinkService/ListConsumerGroups", request, signal) };
}

/** Describe the groups, with one row for each mirror topic of a group. */
export function consumerGroups(feed, query, link) {
  if (!feed.value) return section("Consumer groups", missing(feed));
  const { groups, group_count: count } = feed.value;
  const rows = groups.flatMap(({ offsets, ...group }) =>
    [...Map.groupBy(offsets, (offset) => offset.mirror_topic)].map(([topic, partitions]) => ({
      ...group,
      topic,
      partitions,
    })),
  );
  if (!rows.length) {
    return section("Consumer groups", h("p", { class: "quiet" }, "The link has copied no offsets of consumer groups."));
  }
  return section(
    "Consumer groups",
    h("p", { class: "quiet" }, "After a failover, these groups continue at the offsets that the link has copied."),
    table({
      id: "groups",
      label: "groups and topics",
      rows,
      query,
      key: (row) => `${row.name}\n${row.topic}`,
      columns: [
        { title: "Group", value: (row) => row.name, cell: (row) => row.name },
        { title: "Mirror topic", value: (row) => row.topic, cell: (row) => toTopic(link, row.topic) },
        {
          title: "Left to read",
          value: left,
          first: "high",
          numeric: true,
          cell: (row) => (left(row) < 0 ? "unknown" : counted(left(row), "record")),
        },
        {
          title: "Age of offsets",
          value: (row) => row.offsets_age_ms,
          first: "high",
          cell: (row) => age(row, feed.at),
        },
        { title: "Synced offsets", cell: (row) => offsets(row.partitions) },
      ],
    }),
    count > groups.length && h("p", { class: "quiet" }, `${counted(count - groups.length, "further group")}`),
  );
}

function left({ partitions }) {
  if (partitions.some((entry) => entry.lag < 0)) return -1;
  return partitions.reduce((sum, entry) => sum + entry.lag, 0);
}

function age(row, at) {
  const risk = h("span", { class: "state" }, icon("warning"), "may skip records");
  return [offsetsAge(row, at), row.may_skip_records && [" ", risk]];
}

function offsets(partitions) {
  return h(
    "details",
    null,
    h("summary", null, counted(partitions.length, "partition")),
    h(
      "ul",
      null,
      partitions.map((entry) => h("li", null, `${entry.partition}: ${number(entry.committed_offset)}`)),
    ),
  );
}
