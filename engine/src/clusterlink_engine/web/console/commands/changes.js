/**
 * Commands for one or many mirror topics: pause, resume, promote, fail over, reverse and delete.
 *
 * All use the same call of the engine, which first only reports the effect on each mirror topic.
 */

import { call } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { counted, missingRecords, number, shortLag, totalLag } from "../format.js";
import { icon, problem } from "../parts.js";

const SHOWN = 10;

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

/**
 * Commands by the name of their action in the API.
 *
 * `effect` says what happens to the topics, `lag` what their lag means for the user, `movesConsumers` whether their
 * consumers will move too, and `applies` whether the command makes sense for a mirror topic in its present state. The
 * engine decides in the end.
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
    applies: (topic) => COPIED.includes(topic.state),
  },
  FAILOVER: {
    label: "Fail over",
    done: "being failed over",
    effect: "The topics become normal topics at once and receive no more records from their source.",
    lag: missingRecords,
    movesConsumers: true,
    isDangerous: true,
    applies: (topic) => FAILED_OVER.includes(topic.state) && topic.stop !== "FAILOVER",
  },
  REVERSE_AND_START: {
    label: "Reverse",
    done: "being reversed",
    effect:
      "The source becomes a mirror of the local topic. The engine blocks producers of the source and waits until " +
      "both are equal, so nothing is lost.",
    lag: (lag) => `Still to be copied: ${shortLag(lag)}.`,
    applies: (topic, link) => link?.mode === "BIDIRECTIONAL" && COPIED.includes(topic.state),
  },
  REVERSE_AND_PAUSE: {
    label: "Reverse and pause",
    done: "being reversed",
    effect:
      "The source becomes a mirror of the local topic and starts paused. The engine blocks producers of the source " +
      "and waits until both are equal, so nothing is lost.",
    lag: (lag) => `Still to be copied: ${shortLag(lag)}.`,
    applies: (topic, link) => link?.mode === "BIDIRECTIONAL" && COPIED.includes(topic.state),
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
  const ask = async (fields, signal) =>
    (await call("MirrorTopicService/ChangeMirrorTopics", { action, link, ...fields }, signal)).results;
  // Only these are changed, and not those that appear after the user has decided.
  let previewed = [];
  openDialog({
    title: `${command.label} ${all ? `all mirror topics of ${link}` : of(names)}`,
    fields: command.fields,
    values: command.values,
    preview: async (values, signal) => {
      const results = await ask({ names, all, ...values, validate_only: true }, signal);
      previewed = results.map((result) => result.name);
      const leavesGroups = command.movesConsumers && !(await copiesGroups(link, signal));
      return preview(command, results, values, leavesGroups);
    },
    run: async (values) => {
      const wanted = previewed;
      const results = [];
      for (let start = 0; start < wanted.length; start += AT_ONCE) {
        results.push(...(await ask({ names: wanted.slice(start, start + AT_ONCE), ...values })));
      }
      done();
      const refused = results.filter(isRefused);
      const changed = results.length - refused.length;
      const message = `${counted(changed, "mirror topic")} ${changed === 1 ? "is" : "are"} ${command.done}.`;
      return refused.length ? h("div", null, changed > 0 && h("p", null, message), refusals(refused)) : message;
    },
  });
}

async function copiesGroups(link, signal) {
  const found = await call("LinkService/GetLink", { name: link }, signal);
  return Boolean(found.consumer_offset_sync?.enable);
}

/** Return whether a mirror topic was not changed. An action that takes long continues without its caller. */
function isRefused(result) {
  return Boolean(result.message) && result.reason !== "UNFINISHED";
}

function preview(command, results, values, leavesGroups) {
  const refused = results.filter(isRefused);
  const possible = results.filter((result) => !refused.includes(result));
  const lags = possible.map((result) => result.mirror_topic?.lag).filter(Boolean);
  const isDeletingData = values.topic_disposal && values.topic_disposal !== "KEEP_TOPIC";
  const lag = totalLag(lags);
  const isLosing = command.isDangerous && command.lag && (lag.records > 0 || lag.unknown_partitions > 0);
  return {
    body: [
      possible.length > 0 && [
        command.lag && lags.length > 0 && loss(lag, command, isLosing),
        h("p", null, command.effect),
        leavesGroups &&
          h(
            "p",
            { class: "message warning" },
            icon("warning"),
            h(
              "span",
              null,
              "The link copies no offsets of consumer groups, so consumers will not continue where they stopped.",
            ),
          ),
        isDeletingData &&
          h("p", { class: "message bad" }, icon("bad"), "The data of the topics will be deleted for good."),
        possible.length > 1 && command.lag && largest(possible),
      ],
      refused.length > 0 && refusals(refused),
      !results.length && h("p", null, "There is no mirror topic to which this applies."),
    ],
    confirm: possible.length ? `${command.label} ${counted(possible.length, "mirror topic")}` : "",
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
    h(
      "ul",
      null,
      behind.slice(0, SHOWN).map(({ name, mirror_topic: topic }) => h("li", null, `${name}: ${shortLag(topic.lag)}`)),
      behind.length > SHOWN && h("li", null, `and ${number(behind.length - SHOWN)} more`),
    ),
  );
}

function refusals(results) {
  return [
    problem(`${counted(results.length, "mirror topic")} cannot be changed:`),
    h(
      "ul",
      null,
      results.slice(0, SHOWN).map((result) => h("li", null, h("strong", null, result.name), ` ${result.message}`)),
      results.length > SHOWN && h("li", null, `and ${number(results.length - SHOWN)} more`),
    ),
  ];
}

function of(names) {
  return names.length === 1 ? names[0] : counted(names.length, "mirror topic");
}
