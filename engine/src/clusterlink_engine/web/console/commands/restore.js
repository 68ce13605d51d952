/** Commands that make existing topics mirrors: restore, undo, repair and adoption. The engine says what they cost. */

import { h } from "../dom.js";
import { counted, number } from "../format.js";
import { someOf } from "../parts.js";
import { leftOut, outcomes, summary } from "./changes.js";
import { discardsRecords, losses, openOperation, sentences } from "./operation.js";
import { OPERATIONS } from "./operation_table.js"; // Made by web/operation_table.py.
import { requestFields } from "./options.js";

const COMMANDS = {
  TRUNCATE_AND_RESTORE: { title: "Truncate and restore", done: "being restored", preset: { start_offset: "earliest" } },
  UNDO_FAILOVER: { title: "Undo the failover of", verb: "Undo the failover of" },
  REPAIR: { title: "Repair", preset: { differences: "recopy" } },
  TRIM: { action: "REPAIR", title: "Trim", verb: "Trim", done: "trimmed", preset: { differences: "trim" } },
  ADOPT: { title: "Adopt", all: "existing topics", verb: "Adopt", done: "being compared" },
};

/**
 * Ask whether to let existing topics continue as mirrors.
 *
 * @param {{link: string, name: string}} target One mirror topic, or without a name all of the link that it applies to.
 * @param {function(): void} done Called after the change.
 * @param {string} code Code of the action.
 */
export function restore({ link, name }, done, code = "TRUNCATE_AND_RESTORE") {
  const { action = code, ...own } = COMMANDS[code];
  const { title, all, label, verb = label, done: result, fields, values, preset } = { ...OPERATIONS[action], ...own };
  const target = name ? { names: [name] } : { all: true };
  const describe = (found) => {
    const { results } = found.changes;
    const ready = outcomes(results).changed;
    if (!ready.length) return { body: leftOut(results) };
    const losing = losses(found);
    const discarding = `Discard them and ${verb.split(" ")[0].toLowerCase()}`;
    return {
      body: [discarded(losing, !found.loses_records), sentences(found.preview, found.warnings), leftOut(results)],
      confirm: discardsRecords(found) ? discarding : `${verb} ${counted(ready.length, "mirror topic")}`,
      isDangerous: losing.length > 0 || found.confirmation.deleted_topics.length > 0,
    };
  };
  const command = {
    title: `${title} ${name ?? `all ${all} of ${link}`}`,
    isForm: action === "TRUNCATE_AND_RESTORE",
    fields: fields.filter((entry) => code !== "TRIM" || entry.name !== "differences"),
    values: { ...values, ...preset },
    request: (chosen) => ({ change: { action, link, ...target, ...requestFields(fields, chosen) } }),
    describe,
    started: ({ changes }) => summary(changes.results, result),
  };
  openOperation(command, done);
}

function discarded(losing, setsAside) {
  const partitions = losing.flatMap(({ name, truncations }) =>
    truncations.filter((entry) => entry.messages_truncated).map((entry) => ({ name, ...entry })),
  );
  const total = partitions.reduce((sum, entry) => sum + entry.messages_truncated, 0);
  return [
    h("p", { class: "figure" }, `${counted(total, "record")} will be ${setsAside ? "set aside" : "discarded"}`),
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
