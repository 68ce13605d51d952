/**
 * Commands for one or many mirror topics: pause, resume, promote, fail over, reverse, unblock, acknowledge, delete.
 *
 * The engine first only reports the effect on each mirror topic. Those that take time are operations.
 */

import { call } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { applications, consequences, readinessFindings } from "../findings.js";
import { counted, number, shortLag, totalLag } from "../format.js";
import { caution, problem, someOf } from "../parts.js";
import { openOperation } from "./operation.js";
import { OPERATIONS } from "./operation_table.js"; // Made by web/operation_table.py.
import { requestFields } from "./options.js";

// Names in one call. By default the engine accepts 512 KiB, and a name has up to 249 characters.
const AT_ONCE = 2_000;

// Mirror topics that a preview names without a click.
const NAMED = 12;

const REVERSE = { done: "being reversed", details: orderlyStop };

// `lead` and `details` describe the numbers of a preview before and after the consequences, which the engine words.
const LAYOUTS = {
  PAUSE: {},
  RESUME: {},
  PROMOTE: { done: "being promoted", details: orderlyStop },
  FAILOVER: {
    done: "being failed over",
    purpose: "",
    lead: loss,
    details: ({ topics, response }) => [
      h("h3", null, "Topics that become normal topics"),
      named(topics, ({ lag }) => lag?.records > 0 && `lacks ${number(lag.records)}`),
      response.applications.length > 0 && h("h3", null, "Consumer groups"),
      applications(response.applications),
      readiness(response),
    ],
  },
  REVERSE_AND_START: REVERSE,
  REVERSE_AND_PAUSE: REVERSE,
  UNBLOCK_PRODUCERS: { confirm: "Unblock the producers of", isOperation: false },
  ACKNOWLEDGE: {
    details: ({ topics }) => named(topics, (topic) => counted(topic.former_source?.records ?? 0, "record")),
  },
  DELETE: {},
};

/** Commands by the name of their action in the API. */
export const CHANGES = Object.fromEntries(
  Object.entries(LAYOUTS).map(([action, layout]) => [action, { ...OPERATIONS[action], ...layout }]),
);

/** Return whether the engine allows an action for a mirror topic now, and it has something to do. */
export function allows({ allowed_actions: allowed, former_source: former }, action) {
  // The engine accepts new settings whenever it accepts a pause or a resume.
  if (action === "CONFIGURE") return allowed.includes("PAUSE") || allowed.includes("RESUME");
  if (action === "ACKNOWLEDGE" && !former?.unacknowledged_records) return false;
  return allowed.includes(action.startsWith("REVERSE_") ? "REVERSE" : action);
}

/**
 * Ask for a change of mirror topics, after showing its effect.
 *
 * @param {string} action Key of `CHANGES`.
 * @param {{link: string, names: string[], all: boolean}} target Names, or all mirror topics of the link.
 * @param {function(): void} done Called after the change.
 */
export function change(action, { link, names = [], all = false }, done) {
  const command = CHANGES[action];
  const dialog = {
    title: `${command.label} ${all ? `all mirror topics of ${link}` : of(names)}`,
    fields: command.fields.filter(({ name }) => name !== "together" || all || names.length > 1),
    values: command.values,
  };
  if (command.isOperation) {
    const request = (values) => {
      const { wait_for_copy, ...fields } = requestFields(command.fields, values);
      return { change: { action, link, names, all, ...fields }, wait_for_copy };
    };
    const describe = ({ changes }) => describeChange(command, changes);
    const started = ({ changes }) => summary(changes?.results ?? [], command.done);
    openOperation({ ...dialog, request, describe, started }, done);
    return;
  }
  const ask = (fields, signal) => call("MirrorTopicService/ChangeMirrorTopics", { action, link, ...fields }, signal);
  // Only these are changed, and not those that appear after the user has decided.
  let previewed = [];
  openDialog({
    ...dialog,
    preview: async (values, signal) => {
      const response = await ask({ ...values, names, all, validate_only: true }, signal);
      previewed = outcomes(response.results).changed.map(({ name }) => name);
      return describeChange(command, response);
    },
    run: async (values) => {
      const results = [];
      for (let start = 0; start < previewed.length; start += AT_ONCE) {
        results.push(...(await ask({ ...values, names: previewed.slice(start, start + AT_ONCE) })).results);
      }
      done();
      return summary(results, command.done);
    },
  });
}

/** Sort results into those that a command changes, those for which it has nothing to do, and those that it refuses. */
export function outcomes(results) {
  const outcome = ({ reason, mirror_topic: topic }) => {
    // An action that takes long continues without its caller.
    if (reason && reason !== "UNFINISHED") return "refused";
    return topic?.note ? "unchanged" : "changed";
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

/** Convert the engine's preview of a command of `CHANGES` to that of a dialog. */
export function describeChange(command, response) {
  const possible = outcomes(response.results).changed;
  const topics = possible.map((result) => result.mirror_topic).filter(Boolean);
  return {
    body: [
      possible.length > 0 && [
        command.purpose && h("p", null, command.purpose),
        command.lead?.(topics, response),
        consequences(response.consequences),
        command.details?.({ topics, response }),
      ],
      leftOut(response.results),
    ],
    confirm: possible.length ? `${command.confirm ?? command.label} ${counted(possible.length, "mirror topic")}` : "",
    isDangerous: response.consequences.some(({ severe }) => severe),
  };
}

/** Describe what a promote or reverse waits for. */
function orderlyStop({ topics, response }) {
  const toCopy = h("p", null, `Still to be copied: ${shortLag(totalLag(topics.map(({ lag }) => lag)))}.`);
  return [toCopy, applications(response.applications), readiness(response)];
}

/** Describe the records that a failover leaves behind. */
function loss(topics, response) {
  const lag = totalLag(topics.map((topic) => topic.lag));
  const amount = lag.records ? `About ${counted(lag.records, "record")}` : "An unknown number of records";
  const isLosing = lag.records > 0 || lag.unknown_partitions > 0;
  return [
    response.source_text && caution(response.source_text),
    isLosing && h("p", { class: "figure" }, `${amount} will be lost`),
    h("p", { class: isLosing ? "help" : null }, response.lag_text),
  ];
}

function readiness({ readiness: findings }) {
  return findings.length > 0 && [h("h3", null, "Readiness"), readinessFindings(findings)];
}

/** Describe the names of mirror topics, each with a note. Those that lack most are first. */
function named(topics, note) {
  const sorted = topics.toSorted((a, b) => (b.lag?.records ?? 0) - (a.lag?.records ?? 0));
  const entry = (topic) => h("li", { key: topic.name }, topic.name, note(topic) && [" ", h("b", null, note(topic))]);
  const list = (some) => h("ul", { class: "names" }, some.map(entry));
  const others = sorted.slice(NAMED);
  return [
    list(sorted.slice(0, NAMED)),
    others.length > 0 && h("details", null, h("summary", null, `${number(others.length)} more`), list(others)),
  ];
}

function of(names) {
  return names.length === 1 ? names[0] : counted(names.length, "mirror topic");
}
