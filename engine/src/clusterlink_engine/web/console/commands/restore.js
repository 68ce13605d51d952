/** Restore of stopped mirror topics, with a download of the records that it discards. */

import { call, readDiscarded } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { estimateCopy } from "../findings.js";
import { counted, number } from "../format.js";
import { caution, someOf } from "../parts.js";
import { OPTIONS } from "./stop_options.js";
import { leftOut, outcomes, summary } from "./changes.js";
import { may } from "./roles.js";

const SERVICE = "MirrorTopicService";

// Characters of a topic's name in the name of its file. File systems allow 255 bytes.
const MAX_NAME = 230;

// Time for the browser to begin to save a file.
const SAVE_MS = 60_000;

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
  let previewed = [];
  // Truncations by mirror topic at the time of the download.
  let saved = null;
  // The preview is repeated every few seconds, but an estimate reads from the source.
  let estimated = {};
  openDialog({
    title: `Truncate and restore ${name ?? `all stopped mirror topics of ${link}`}`,
    isForm: true,
    fields: [START_OFFSET, OPTIONS.ignore_transactions],
    values: { start_offset: "earliest" },
    preview: async (values, signal) => {
      const target = name ? { names: [name] } : { all: true };
      const request = { action: "TRUNCATE_AND_RESTORE", link, ...target, ...values, validate_only: true };
      const { results } = await call(`${SERVICE}/ChangeMirrorTopics`, request, signal);
      previewed = outcomes(results).changed;
      if (!previewed.length) return { body: leftOut(results) };
      const ready = previewed;
      const losing = ready.filter(discarded);
      const isSaved = losing.every((one) => JSON.stringify(one.truncations) === JSON.stringify(saved?.get(one.name)));
      const run = async (cancelled) => {
        await download(link, losing, `${(name ?? link).slice(0, MAX_NAME)}.jsonl`, cancelled);
        saved = new Map(ready.map((one) => [one.name, one.truncations]));
      };
      const confirm = losing.length ? "Discard them and restore" : `Restore ${counted(ready.length, "mirror topic")}`;
      const key = [values.start_offset, ...ready.map((one) => one.name)].join(" ");
      if (estimated.key !== key) estimated = { key, cost: costs(link, ready, values) };
      const cost = await estimated.cost;
      return {
        body: [effect(ready, losing), cost, losing.length > 0 && saving(role, saved, isSaved), leftOut(results)],
        step: losing.length > 0 && may(role, "admin") && { label: "Download the records", run },
        confirm: saved && !isSaved ? "" : confirm,
        isDangerous: true,
      };
    },
    run: async (values) => {
      const results = [];
      // Only the call for a single mirror topic can refuse to discard records that were not saved.
      for (const one of previewed) {
        const accepted = one.truncations;
        const kept = saved && (saved.get(one.name) ?? accepted);
        const request = { name: one.name, link, ...values, accepted, saved: kept };
        try {
          results.push({ name: one.name, ...(await call(`${SERVICE}/TruncateAndRestoreMirrorTopic`, request)) });
        } catch (error) {
          if (error.code === "UNREACHABLE") throw error;
          results.push({ name: one.name, message: error.message });
        }
      }
      done();
      return summary(results, "being restored");
    },
  });
}

/** Describe the copy in each direction. A restore copies against the direction that a mirror topic had. */
function costs(link, ready, { start_offset }) {
  const reversed = (one) => (one.mirror_topic.direction === "LOCAL_TO_REMOTE" ? "REMOTE_TO_LOCAL" : "LOCAL_TO_REMOTE");
  return Promise.all(
    [...Map.groupBy(ready, reversed)].map(([direction, some]) =>
      estimateCopy({ link, direction, start_offset, source_topics: some.map(({ name }) => name) }),
    ),
  );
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

function saving(role, saved, isSaved) {
  if (!may(role, "admin")) return h("p", null, "With the role admin, you can download these records first.");
  if (!saved) return null;
  if (isSaved) return h("p", { role: "status" }, "The records are downloaded. Check that your browser has saved them.");
  return caution("The former source has received more records. Stop its producers, and download the records again.");
}

/** Let the browser save the discarded records as one file. An error leaves no incomplete file. */
export async function download(link, results, file, signal) {
  const parts = [];
  for (const { name, truncations } of results) {
    for (const { partition, offset_truncated_to: start, messages_truncated: count } of truncations) {
      const request = { name, link, partition, offset: start, end_offset: start + count };
      while (request.offset < request.end_offset) {
        const { lines, next } = await readDiscarded(request, signal);
        parts.push(lines);
        request.offset = next;
      }
    }
  }
  const href = URL.createObjectURL(new Blob(parts, { type: "application/jsonl" }));
  Object.assign(document.createElement("a"), { href, download: file }).click();
  setTimeout(() => URL.revokeObjectURL(href), SAVE_MS);
}
