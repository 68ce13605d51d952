/** Restore of stopped mirror topics, with a download of the records that it discards. */

import { h } from "../dom.js";
import { copyEstimate } from "../findings.js";
import { counted, number } from "../format.js";
import { someOf } from "../parts.js";
import { leftOut, outcomes, summary } from "./changes.js";
import { losses, openOperation, sentences } from "./operation.js";
import { OPTIONS } from "./stop_options.js";

const START_OFFSET = {
  name: "start_offset",
  label: "Start offset of the re-created topic",
  help: "earliest, latest or an RFC 3339 time.",
  path: "start_offset",
};

/**
 * Ask whether to make the former sources of stopped mirror topics their mirrors.
 *
 * @param {{link: string, name: string}} target One mirror topic, or without a name all stopped ones of the link.
 * @param {string} role Role of the user.
 * @param {function(): void} done Called after the change.
 */
export function restore({ link, name }, role, done) {
  const target = name ? { names: [name] } : { all: true };
  const describe = (found) => {
    const { results } = found.changes;
    const ready = outcomes(results).changed;
    if (!ready.length) return { body: leftOut(results) };
    const losing = losses(found);
    return {
      body: [effect(ready, losing), copyEstimate(found.copy_estimate), sentences([], found.warnings), leftOut(results)],
      confirm: losing.length ? "Discard them and restore" : `Restore ${counted(ready.length, "mirror topic")}`,
      isDangerous: true,
    };
  };
  const command = {
    title: `Truncate and restore ${name ?? `all stopped mirror topics of ${link}`}`,
    isForm: true,
    fields: [START_OFFSET, OPTIONS.ignore_transactions],
    values: { start_offset: "earliest" },
    request: (values) => ({ change: { action: "TRUNCATE_AND_RESTORE", link, ...target, ...values } }),
    describe,
    started: ({ changes }) => summary(changes.results, "being restored"),
    saving: { link, file: name ?? link, role },
  };
  openOperation(command, done);
}

function discarded({ truncations }) {
  return truncations.reduce((sum, entry) => sum + entry.messages_truncated, 0);
}

function effect(ready, losing) {
  const total = losing.reduce((sum, one) => sum + discarded(one), 0);
  const sides = new Set(ready.map((one) => (one.mirror_topic.direction === "LOCAL_TO_REMOTE" ? "local" : "remote")));
  const where = sides.size > 1 ? "both clusters" : `the ${[...sides][0]} cluster`;
  const partitions = losing.flatMap(({ name, truncations }) =>
    truncations.filter((entry) => entry.messages_truncated).map((entry) => ({ name, ...entry })),
  );
  return [
    h("p", { class: "figure" }, `${counted(total, "record")} will be discarded`),
    h(
      "p",
      null,
      total > 0 && "Only the former source has them. ",
      ready.length === 1
        ? `The topic ${ready[0].name} on ${where} is deleted and re-created as a mirror.`
        : `${counted(ready.length, "topic")} on ${where} are deleted and re-created as mirrors.`,
    ),
    total > 0 &&
      h(
        "details",
        null,
        h("summary", null, counted(partitions.length, "partition")),
        someOf(partitions, ({ name, partition, messages_truncated: count, offset_truncated_to: offset }) => [
          `${name}, partition ${partition}: ${number(count)} from offset ${number(offset)}`,
        ]),
      ),
  ];
}
