/** Commands that make existing topics mirrors: restore, undo, repair and adoption. The engine says what they cost. */

import { h } from "../dom.js";
import { counted, number } from "../format.js";
import { someOf } from "../parts.js";
import { leftOut, outcomes, summary } from "./changes.js";
import { discardsRecords, losses, openOperation, sentences } from "./operation.js";
import { OPTIONS } from "./stop_options.js";

const START_OFFSET = {
  name: "start_offset",
  label: "Start offset of the mirror",
  help: "earliest, latest or an RFC 3339 time. Only earliest can keep the topic.",
  path: "start_offset",
};

const COMMANDS = {
  TRUNCATE_AND_RESTORE: {
    title: "Truncate and restore",
    all: "stopped mirror topics",
    verb: "Restore",
    done: "being restored",
    fields: [START_OFFSET, OPTIONS.keep_diverged, OPTIONS.discard, OPTIONS.ignore_transactions],
    values: { start_offset: "earliest" },
  },
  UNDO_FAILOVER: {
    title: "Undo the failover of",
    all: "mirror topics",
    verb: "Undo the failover of",
    done: "mirrored again",
    fields: [OPTIONS.keep_diverged, OPTIONS.trim, OPTIONS.discard],
  },
  REPAIR: {
    title: "Repair",
    all: "failed mirror topics",
    verb: "Repair",
    done: "repaired",
    fields: [OPTIONS.keep_diverged, OPTIONS.trim, OPTIONS.discard],
    values: { keep_diverged: true },
  },
  TRIM: {
    action: "REPAIR",
    title: "Trim",
    verb: "Trim",
    done: "trimmed",
    fields: [OPTIONS.discard],
    values: { trim: true },
  },
  ADOPT: { title: "Adopt", all: "existing topics", verb: "Adopt", done: "being compared", fields: [] },
};

/**
 * Ask whether to let existing topics continue as mirrors.
 *
 * @param {{link: string, name: string}} target One mirror topic, or without a name all of the link that it applies to.
 * @param {string} role Role of the user.
 * @param {function(): void} done Called after the change.
 * @param {string} code Code of the action.
 */
export function restore({ link, name }, role, done, code = "TRUNCATE_AND_RESTORE") {
  const { action = code, title, all, verb, done: result, fields, values = {} } = COMMANDS[code];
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
    fields,
    values,
    request: (chosen) => ({ change: { action, link, ...target, ...values, ...chosen } }),
    describe,
    started: ({ changes }) => summary(changes.results, result),
    saving: { link, file: name ?? link, role },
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
