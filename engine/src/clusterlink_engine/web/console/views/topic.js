/** Page of a mirror topic with its partitions and consumer groups. */

import { advice } from "../advice.js";
import { call } from "../api.js";
import { CHANGES, change } from "../commands/changes.js";
import { restore } from "../commands/restore.js";
import { may, missingRole } from "../commands/roles.js";
import { cancelTopic, clearWarnings, configureTopic, rebuildTopic } from "../commands/topic.js";
import { h } from "../dom.js";
import { behind, missingRecords, number, shortLag, since } from "../format.js";
import { caution, facts, missing, problem, section, state, to } from "../parts.js";
import { open } from "../router.js";
import { table } from "../table.js";
import { eventsFeed, recentEvents } from "./events.js";
import { consumerGroups, groupsFeed } from "./groups.js";
import { charts, historyFeed } from "./history.js";

const EVENTS = 10;

/** The page of a mirror topic. */
export const topic = {
  title: ([, , , name]) => name,
  parent: ([, link]) => to(["links", link], `Link ${link}`),
  feeds: ([, link, , name]) => ({
    topic: { every: 2_000, read: (signal) => call("MirrorTopicService/GetMirrorTopic", { name, link }, signal) },
    link: { every: 30_000, read: (signal) => call("LinkService/GetLink", { name: link }, signal) },
    history: historyFeed({ link, mirror_topic: name }),
    groups: groupsFeed({ link, mirror_topic: name }),
    events: eventsFeed({ link, mirror_topic: name }, EVENTS),
  }),
  draw: (context) => {
    const { feeds, changed, query } = context;
    const found = feeds.topic.value;
    if (!found) return missing(feeds.topic);
    return [
      about(found, context.status),
      commands(found, context),
      partitions(found, query),
      charts(feeds.history, changed),
      consumerGroups(feeds.groups, query, found.link),
      section("Latest events", recentEvents(feeds.events, EVENTS)),
    ];
  },
};

function about(found, { value }) {
  const known = value?.problems.find((entry) => entry.kind === "mirror topic" && entry.name === found.name);
  return [
    found.error && problem(`${found.error}: ${found.error_message}`, known && advice([known]).help),
    found.warnings.map((warning) => caution(warning.message)),
    facts([
      ["State", h("span", null, state(found.state), " ", since(found.state_since))],
      ["Waits for", found.state_detail],
      ["Producers of the source", found.producers_blocked ? "blocked" : ""],
      ["Lag", shortLag(found.lag)],
      ["Behind", found.lag && behind(found.lag.lag_ms)],
      ["Lost at the failover", found.missing_at_failover && missingRecords(found.missing_at_failover)],
      ["Source topic", found.source_topic === found.name ? "" : found.source_topic],
      ["Direction", found.direction === "LOCAL_TO_REMOTE" ? "this topic is the source of the remote one" : ""],
    ]),
  ];
}

function commands(found, { feeds, role, refresh }) {
  const link = feeds.link.value;
  const isWaiting =
    found.state === "PENDING_SYNCHRONIZE" || (found.state === "PENDING_STOPPED" && found.stop !== "FAILOVER");
  const left = () => {
    refresh();
    open(["links", found.link]);
  };
  const target = { link: found.link, names: [found.name] };
  const changes = Object.entries(CHANGES)
    .filter(([, command]) => command.applies(found, link))
    .map(([action, command]) => [
      command.label,
      "operator",
      () => change(action, target, action === "DELETE" ? left : refresh),
    ]);
  // Commands that solve a problem come first.
  const offered = [
    isWaiting && ["Cancel the operation", "operator", () => cancelTopic(found, refresh)],
    found.warnings.length > 0 && ["Clear warnings", "operator", () => clearWarnings(found, refresh)],
    (found.state === "FAILED" || found.warnings.length > 0) && ["Rebuild", "admin", () => rebuildTopic(found, refresh)],
    found.state === "STOPPED" &&
      link?.mode === "BIDIRECTIONAL" && ["Truncate and restore", "operator", () => restore(found, role, refresh)],
    ...changes,
    found.state !== "STOPPED" && ["Change settings", "admin", () => configureTopic(found, refresh)],
  ];
  return [
    h(
      "div",
      { class: "actions", key: "actions" },
      offered
        .filter((entry) => entry && may(role, entry[1]))
        .map(([label, , run]) => h("button", { type: "button", key: label, onclick: run }, `${label}\u00a0…`)),
    ),
    missingRole(role) && h("p", { class: "quiet" }, missingRole(role)),
  ];
}

function partitions(found, query) {
  return section(
    "Partitions",
    table({
      id: "partitions",
      label: "partitions",
      rows: found.partitions,
      query,
      key: (entry) => String(entry.partition),
      columns: [
        {
          title: "Partition",
          value: (entry) => entry.partition,
          cell: (entry) => [h("span", { class: "narrow" }, "Partition "), String(entry.partition)],
        },
        { title: "State", value: (entry) => entry.state, cell: (entry) => state(entry.state) },
        { title: "Lag", value: (entry) => entry.lag, first: "high", numeric: true, cell: (entry) => number(entry.lag) },
        {
          title: "Behind",
          value: (entry) => entry.lag_ms,
          first: "high",
          numeric: true,
          cell: (entry) => behind(entry.lag_ms),
        },
        {
          title: "Mirror has",
          numeric: true,
          cell: (entry) => `${number(entry.log_start_offset)} to ${number(entry.log_end_offset)}`,
        },
        { title: "Source ends at", numeric: true, cell: (entry) => number(entry.source_high_watermark) },
        {
          title: "Why",
          cell: (entry) =>
            entry.error_message ||
            (entry.held_by_open_transaction ? "waits for an open transaction at the source" : ""),
        },
      ],
    }),
  );
}
