/** Page of a mirror topic with its partitions, consumer groups and settings. */

import { call, now } from "../api.js";
import { CHANGES, allows, change } from "../commands/changes.js";
import { restore } from "../commands/restore.js";
import { may, missingRole } from "../commands/roles.js";
import { cancelTopic, clearWarnings, configureTopic, rebuildTopic } from "../commands/topic.js";
import { h } from "../dom.js";
import { SILENT_MS, ago, behind, counted, missingAtFailover, number, shortLag, since } from "../format.js";
import { buttonClass, caution, facts, managedBy, missing, prose, section, state, to, toneOf } from "../parts.js";
import { open } from "../router.js";
import { table } from "../table.js";
import { eventsFeed, recentEvents } from "./events.js";
import { nextSteps, screensOf } from "./failover.js";
import { consumerGroups, groupsFeed } from "./groups.js";
import { charts, historyFeed } from "./history.js";
import { problemCards } from "./problems.js";
import { topicSettings } from "./settings.js";

const EVENTS = 10;

/** The page of a mirror topic. */
export const topic = {
  title: ([, , , name]) => name,
  parent: ([, link]) => to(["links", link], `Link ${link}`),
  feeds: ([, link, , name]) => ({
    topic: { every: 2_000, read: (signal) => call("MirrorTopicService/GetMirrorTopic", { name, link }, signal) },
    history: historyFeed({ link, mirror_topic: name }),
    groups: groupsFeed({ link, mirror_topic: name }),
    events: eventsFeed({ link, mirror_topic: name }, EVENTS),
  }),
  draw: (context) => {
    const { feeds, changed, query, status } = context;
    const found = feeds.topic.value;
    if (!found) return missing(feeds.topic);
    const link = status.value?.links.find(({ name }) => name === found.link);
    const ofLink = status.value?.problems.filter(({ kind, name }) => kind === "link" && name === found.link) ?? [];
    const screens = link && found.missing_at_failover ? screensOf(status.value, link.name) : [];
    const isOutage = found.problem?.code === "SOURCE_UNREADABLE" && ofLink.some(({ code }) => code === "SOURCE_DOWN");
    return [
      about(found),
      problemCards([!isOutage && found.problem, ...ofLink].filter(Boolean), context),
      commands(found, context),
      screens.map((screen) => nextSteps(screen, context)),
      partitions(found, link, query),
      charts(feeds.history, query, changed),
      consumerGroups(feeds.groups, query, found.link),
      topicSettings(found),
      section("Latest events", recentEvents(feeds.events, EVENTS)),
    ];
  },
};

function about(found) {
  const unsaid = found.warnings.filter(({ message }) => !found.problem?.reason.includes(message));
  return [
    facts([
      ["State", [state(found.state), " ", since(found.state_since)]],
      ["Detail", found.state_detail],
      ["Producers of the source", found.producers_blocked ? "blocked" : ""],
      ["Lag", shortLag(found.lag)],
      ["Time behind", found.lag && behind(found.lag.lag_ms)],
      ["Missing at the failover", found.missing_at_failover && missingAtFailover(found.missing_at_failover)],
      ["Former source", found.former_source && formerSource(found.former_source)],
      ["Source topic", found.source_topic === found.name ? "" : found.source_topic],
      ["Direction", found.direction === "LOCAL_TO_REMOTE" ? "this topic is the source of the remote one" : ""],
      managedBy(found),
    ]),
    unsaid.map(({ message }) => caution(prose(message))),
  ];
}

/** Describe what the former source of a stopped mirror topic has, and the topic itself does not. */
function formerSource({ records, unacknowledged_records: open, growing, as_of: time, error }) {
  const failure = error && h("p", { class: "help" }, error);
  if (!time && !records) return ["not read yet", failure];
  const notes = [growing && "still growing", records > 0 && !open && "acknowledged"].filter(Boolean);
  const found = records ? `${counted(records, "record")} that this topic lacks` : "no further records";
  return [[found, ...notes].join(", "), time && h("p", { class: "help" }, "read ", ago(time)), failure];
}

function commands(found, { role, refresh }) {
  const left = () => {
    refresh();
    open(["links", found.link]);
  };
  const target = { link: found.link, names: [found.name] };
  const changes = Object.entries(CHANGES).map(([action, { label, role: needed }]) => [
    action,
    label,
    needed,
    () => change(action, target, action === "DELETE" ? left : refresh),
  ]);
  const advised = found.problem?.actions.map(({ code }) => code) ?? [];
  const offered = [
    ["CANCEL", "Cancel the operation", "operator", () => cancelTopic(found, refresh)],
    ["CLEAR_WARNINGS", "Clear warnings", "operator", () => clearWarnings(found, refresh)],
    ["RESTORE", "Truncate and restore", "operator", () => restore(found, refresh)],
    ["UNDO_FAILOVER", "Undo the failover", "operator", () => restore(found, refresh, "UNDO_FAILOVER")],
    ["REPAIR", "Repair", "admin", () => restore(found, refresh, "REPAIR")],
    ["TRIM", "Trim", "admin", () => restore(found, refresh, "TRIM")],
    ...changes,
    ["REBUILD", "Rebuild", "admin", () => rebuildTopic(found, refresh)],
    ["CONFIGURE", "Change settings", "admin", () => configureTopic(found, refresh)],
  ].filter(([action, , needed]) => allows(found, action) && !advised.includes(action) && may(role, needed));
  const buttons = h(
    "div",
    { class: "actions", key: "actions" },
    offered.map(([action, label, , run]) =>
      h("button", { type: "button", key: label, class: buttonClass(action), onclick: run }, `${label}\u00a0…`),
    ),
  );
  // Beside a problem, a command that the engine does not advise must not look like a solution.
  const folded = offered.length > 0 && h("details", null, h("summary", null, "Other commands"), buttons);
  return [found.problem ? folded : buttons, missingRole(role) && h("p", { class: "quiet" }, missingRole(role))];
}

/** Return whether the source has not reported the end of a partition for some time. */
function isUnheard({ source_heard_at: time }, { lag }) {
  return lag?.age_ms > SILENT_MS && (!time || now() - Date.parse(time) > SILENT_MS);
}

/** Return the state of a partition. One that waits for its source still calls itself COPYING, which looks healthy. */
function stateOf(partition, found, link) {
  const outer = [found.state, link?.shown_state].find((name) => toneOf(name) === "bad");
  const isCutOff = link?.error_message || isUnheard(partition, found);
  return outer && isCutOff && toneOf(partition.state) === "good" ? outer : partition.state;
}

function lagOf(partition, found) {
  const time = partition.lag >= 0 && isUnheard(partition, found) && partition.source_heard_at;
  return [number(partition.lag), time && [", ", ago(time)]];
}

function range({ log_start_offset: start, log_end_offset: end }) {
  if (end < 0) return "unknown";
  return start < 0 ? `up to ${number(end)}` : `${number(start)} to ${number(end)}`;
}

function partitions(found, link, query) {
  // The engine does not follow the partitions of a topic that it no longer mirrors.
  if (!found.lag) return null;
  const shownState = (entry) => stateOf(entry, found, link);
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
        { title: "State", value: shownState, cell: (entry) => state(shownState(entry)) },
        {
          title: "Lag",
          value: (entry) => entry.lag,
          first: "high",
          numeric: true,
          cell: (entry) => lagOf(entry, found),
        },
        {
          title: "Time behind",
          value: (entry) => entry.lag_ms,
          first: "high",
          numeric: true,
          cell: (entry) => behind(entry.lag_ms),
        },
        { title: "Mirror has", numeric: true, cell: range },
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
