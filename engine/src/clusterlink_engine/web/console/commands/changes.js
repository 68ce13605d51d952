/**
 * Commands for one or many mirror topics: pause, resume, promote, fail over, reverse, unblock producers and delete.
 *
 * All use the same call of the engine, which first only reports the effect on each mirror topic.
 */

import { call } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { counted, missingRecords, shortLag, totalLag } from "../format.js";
import { caution, icon, problem, someOf } from "../parts.js";
import {
  OPTIONS,
  failback,
  groupsWithMembers,
  lastWrite,
  repeatingGroups,
  runningProducers,
  stopRequest,
} from "./applications.js";

// Names in one call. By default the engine accepts 512 KiB, and a name has up to 249 characters.
const AT_ONCE = 2_000;

const STOPPED = ["STOPPED", "PENDING_STOPPED"];
const COPIED = ["ACTIVE", "DEGRADED", "PAUSED", "LINK_PAUSED", "SOURCE_UNAVAILABLE"];
const FAILED_OVER = [
  ...COPIED,
  "FAILED",
  "LINK_FAILED",
  "SEEDING",
  "PENDING_RESTORE",
  "PENDING_MIRROR",
  "PENDING_STOPPED",
];
const WAITING = ["PENDING_STOPPED", "PENDING_SYNCHRONIZE", "PENDING_MIRROR"];

const REVERSE = {
  done: "being reversed",
  lag: (lag) => `Still to be copied: ${shortLag(lag)}.`,
  applies: (topic, link) => link?.mode === "BIDIRECTIONAL" && COPIED.includes(topic.state),
  fields: [OPTIONS.together, OPTIONS.quiet_for, OPTIONS.ignore_groups, OPTIONS.ignore_transactions],
  request: stopRequest,
  applications: ({ topics, response, values }) => [lastWrite(topics), groupsWithMembers(response, values)],
  direction: directionAfter,
};

/**
 * Commands by the name of their action in the API.
 *
 * `effect` says what happens to the topics, `lag` what their lag means for the user, `movesConsumers` whether their
 * consumers will move too, and `applies` whether the command makes sense for a mirror topic in its present state. The
 * engine decides in the end. `request` converts the values of the `fields`, `applications` describes the effect on
 * producers and consumers, and `direction` returns the direction that a mirror topic gets.
 */
export const CHANGES = {
  PAUSE: {
    label: "Pause",
    done: "paused",
    effect: "Copying stops until you resume it. The source continues to get records, so the lag grows.",
    applies: (topic) => !topic.paused && !STOPPED.includes(topic.state),
  },
  RESUME: {
    label: "Resume",
    done: "resumed",
    effect: "Copying continues where it stopped.",
    applies: (topic) => topic.paused,
  },
  PROMOTE: {
    label: "Promote",
    done: "being promoted",
    effect:
      "Copying ends as soon as everything has arrived, and the topics become normal topics. Nothing is lost if " +
      "producers have stopped writing to the source. The source must respond.",
    lag: (lag) => `Still to be copied: ${shortLag(lag)}.`,
    movesConsumers: true,
    // A promote that waits can be repeated with further options.
    applies: (topic) => COPIED.includes(topic.state) || (topic.state === "PENDING_STOPPED" && topic.stop === "PROMOTE"),
    fields: [OPTIONS.together, OPTIONS.block_producers, OPTIONS.quiet_for, OPTIONS.ignore_groups],
    request: stopRequest,
    applications: ({ topics, response, values, link }) => [
      lastWrite(topics),
      runningProducers(topics, values),
      groupsWithMembers(response, values),
      failback(link),
    ],
  },
  FAILOVER: {
    label: "Fail over",
    done: "being failed over",
    effect: "The topics become normal topics at once and receive no more records from their source.",
    lag: missingRecords,
    movesConsumers: true,
    isDangerous: true,
    applies: (topic) => FAILED_OVER.includes(topic.state) && topic.stop !== "FAILOVER",
    applications: ({ response, link }) => [repeatingGroups(response), failback(link)],
  },
  REVERSE_AND_START: {
    ...REVERSE,
    label: "Reverse",
    effect:
      "The source becomes a mirror of the local topic. The engine blocks producers of the source and waits until " +
      "both are equal, so nothing is lost.",
  },
  REVERSE_AND_PAUSE: {
    ...REVERSE,
    label: "Reverse and pause",
    effect:
      "The source becomes a mirror of the local topic and starts paused. The engine blocks producers of the source " +
      "and waits until both are equal, so nothing is lost.",
  },
  UNBLOCK_PRODUCERS: {
    label: "Unblock producers",
    confirm: "Unblock the producers of",
    done: "unblocked",
    effect: "Producers can write to the former source again. The link does not copy these records.",
    applies: (topic) => topic.state === "STOPPED" && topic.producers_blocked,
  },
  DELETE: {
    label: "Delete",
    done: "deleted",
    effect: "The engine does not copy these topics any more and forgets them.",
    isDangerous: true,
    applies: () => true,
    fields: [
      {
        name: "topic_disposal",
        label: "What happens to the topics on the local cluster?",
        kind: "choice",
        options: [
          ["KEEP_TOPIC", "Keep them with their data"],
          ["DELETE_TOPIC", "Delete them with their data, unless they are stopped"],
          ["DELETE_TOPIC_WITH_DATA", "Delete them, also with records that other clients have written"],
        ],
      },
    ],
    values: { topic_disposal: "KEEP_TOPIC" },
  },
};

/**
 * Ask for a change of mirror topics, after showing its effect.
 *
 * @param {string} action Key of `CHANGES`.
 * @param {{link: string, names: string[], all: boolean}} target Names, or all mirror topics of the link.
 * @param {function(): void} done Called after the change.
 */
export function change(action, { link, names = [], all = false }, done) {
  const command = CHANGES[action];
  const ask = (values, fields, signal) => {
    const request = { action, link, ...(command.request?.(values) ?? values), ...fields };
    return call("MirrorTopicService/ChangeMirrorTopics", request, signal);
  };
  // Only these are changed, and not those that appear after the user has decided.
  let previewed = [];
  openDialog({
    title: `${command.label} ${all ? `all mirror topics of ${link}` : of(names)}`,
    fields: command.fields?.filter((entry) => entry !== OPTIONS.together || all || names.length > 1),
    values: command.values,
    preview: async (values, signal) => {
      const response = await ask(values, { names, all, validate_only: true }, signal);
      const found = command.movesConsumers && (await call("LinkService/GetLink", { name: link }, signal));
      previewed = outcomes(response.results).changed;
      return preview(command, response, values, found);
    },
    run: async (values) => {
      const results = [];
      // With the direction, a reverse that has ended since the preview is not reversed again.
      for (const [direction, wanted] of Map.groupBy(previewed, (one) => command.direction?.(one.mirror_topic))) {
        const size = values.together ? wanted.length : AT_ONCE;
        for (let start = 0; start < wanted.length; start += size) {
          const some = wanted.slice(start, start + size).map((result) => result.name);
          results.push(...(await ask(values, { names: some, direction })).results);
        }
      }
      done();
      return summary(results, command.done);
    },
  });
}

/** Return the direction that a reverse gives a mirror topic. One that is in progress may have changed it already. */
function directionAfter({ direction, state }) {
  return (direction === "REMOTE_TO_LOCAL") === (state === "PENDING_MIRROR") ? "REMOTE_TO_LOCAL" : "LOCAL_TO_REMOTE";
}

/** Sort results into those that a command changes, those for which it has nothing to do, and those that it refuses. */
export function outcomes(results) {
  const outcome = ({ message, reason, mirror_topic: topic }) => {
    // An action that takes long continues without its caller.
    if (message && reason !== "UNFINISHED") return "refused";
    // A repeated promote or reverse adds its options to the one that waits.
    return topic?.note && !WAITING.includes(topic.state) ? "unchanged" : "changed";
  };
  return { changed: [], unchanged: [], refused: [], ...Object.groupBy(results, outcome) };
}

/** Describe the results of a command. It is a short message if all mirror topics were changed. */
export function summary(results, done) {
  const { length } = outcomes(results).changed;
  const message = `${counted(length, "mirror topic")} ${length === 1 ? "is" : "are"} ${done}.`;
  return length === results.length ? message : h("div", null, length > 0 && h("p", null, message), leftOut(results));
}

/** Describe the mirror topics that a command does not change, and why. */
export function leftOut(results) {
  const { unchanged, refused } = outcomes(results);
  return [
    unchanged.length > 0 && [
      h("p", null, `Nothing to do for ${counted(unchanged.length, "mirror topic")}:`),
      someOf(unchanged, ({ name, mirror_topic: topic }) => [h("strong", null, name), `: ${topic.note}.`]),
    ],
    refused.length > 0 && [
      problem(`${counted(refused.length, "mirror topic")} cannot be changed:`),
      someOf(refused, ({ name, message }) => [h("strong", null, name), ` ${message}`]),
    ],
    !results.length && h("p", null, "There is no mirror topic to which this applies."),
  ];
}

function preview(command, response, values, link) {
  const possible = outcomes(response.results).changed;
  const topics = possible.map((result) => result.mirror_topic).filter(Boolean);
  const lags = topics.map((topic) => topic.lag).filter(Boolean);
  const begun = topics.filter((topic) => topic.note).map((topic) => topic.name);
  const isDeletingData = values.topic_disposal && values.topic_disposal !== "KEEP_TOPIC";
  const lag = totalLag(lags);
  const isLosing = command.isDangerous && command.lag && (lag.records > 0 || lag.unknown_partitions > 0);
  return {
    body: [
      possible.length > 0 && [
        command.lag && lags.length > 0 && loss(lag, command, isLosing),
        h("p", null, command.effect),
        begun.length > 0 && h("p", null, `This is in progress already for ${of(begun)}.`),
        command.applications?.({ topics, response, values, link }),
        command.movesConsumers &&
          !link.consumer_offset_sync?.enable &&
          caution("The link copies no offsets of consumer groups, so consumers will not continue where they stopped."),
        isDeletingData &&
          h("p", { class: "message bad" }, icon("bad"), "The data of the topics will be deleted for good."),
        possible.length > 1 && command.lag && largest(possible),
      ],
      leftOut(response.results),
    ],
    confirm: possible.length ? `${command.confirm ?? command.label} ${counted(possible.length, "mirror topic")}` : "",
    isDangerous: Boolean(isLosing || isDeletingData),
  };
}

function loss(lag, command, isLosing) {
  if (!isLosing) return h("p", null, command.lag(lag));
  return h(
    "div",
    { class: "loss" },
    h(
      "p",
      { class: "figure" },
      `${lag.as_of ? `About ${counted(lag.records, "record")}` : "An unknown number of records"} will be lost`,
    ),
    h("p", { class: "help" }, command.lag(lag)),
  );
}

/** Describe the mirror topics that lack most. */
function largest(results) {
  const behind = results.filter((result) => result.mirror_topic?.lag?.records > 0);
  behind.sort((a, b) => b.mirror_topic.lag.records - a.mirror_topic.lag.records);
  if (!behind.length) return null;
  return h(
    "details",
    null,
    h("summary", null, `${counted(behind.length, "mirror topic")} with missing records`),
    someOf(behind, ({ name, mirror_topic: topic }) => `${name}: ${shortLag(topic.lag)}`),
  );
}

function of(names) {
  return names.length === 1 ? names[0] : counted(names.length, "mirror topic");
}
