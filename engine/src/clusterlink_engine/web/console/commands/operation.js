/** The dialog of every operation of the engine: show its preview, start it, watch it, and save records for it. */

import { ApiError, call, readLines } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { duration } from "../format.js";
import { caution, prose } from "../parts.js";
import { saveFile } from "./record_sets.js";
import { may } from "./roles.js";

const SERVICE = "OperationService";
const LOOK_MS = 500;

// Time for which the engine may be unavailable. Another process takes over meanwhile.
const ABSENT_MS = 60_000;

/**
 * Ask for an operation. Closing the dialog ends only the watching.
 *
 * @param {object} command What `openDialog` takes, without `preview` and `run`, and also:
 * @param {function(object): object} command.request Returns the fields of StartOperation for the values of the options.
 * @param {function(object): object} command.describe Converts the engine's preview to that of a dialog.
 * @param {function(object): string|object} [command.started] Describes an operation as soon as it needs no client.
 *   Without it, the dialog watches to the end.
 * @param {{link: string, file: string, role: string}} [command.saving] For the download of discarded records.
 * @param {function(): void} done Called after each change.
 */
export function openOperation({ request, describe, started, saving, ...dialog }, done) {
  let preview = null;
  // Truncations by mirror topic at the time of the download.
  let saved = null;
  const isSaved = ({ name, truncations }) => JSON.stringify(truncations) === JSON.stringify(saved?.get(name));
  const save = async (losing, signal) => {
    await download(saving, losing, signal);
    saved = new Map([...(saved ?? []), ...losing.map(({ name, truncations }) => [name, truncations])]);
  };
  openDialog({
    ...dialog,
    isInterruptible: true,
    preview: async (values, signal) => {
      preview = await call(`${SERVICE}/StartOperation`, { ...request(values), validate_only: true }, signal);
      const shown = describe(preview);
      const losing = losses(preview);
      if (!losing.length) return shown;
      const isComplete = losing.every(isSaved);
      return {
        ...shown,
        body: [shown.body, downloaded(saving.role, saved, isComplete)],
        step: may(saving.role, "admin") && { label: "Download the records", run: (stop) => save(losing, stop) },
        confirm: (saved || preview.confirmation.cannot_set_aside) && !isComplete ? "" : shown.confirm,
      };
    },
    run: async (values, { report, signal }) => {
      const start = { ...request(values), confirmation: preview.confirmation, save_records: saved !== null };
      let found = await call(`${SERVICE}/StartOperation`, start, signal);
      let heardAt = Date.now();
      while (isRunning(found) && !(started && found.has_started)) {
        report(progress(found));
        const due = found.records_to_save.map(discards);
        if (!due.every(isSaved)) await save(due.filter((one) => !isSaved(one)), signal);
        await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
        try {
          found = await watch(start, found, due, signal);
          heardAt = Date.now();
        } catch (error) {
          if (!["UNREACHABLE", "UNAVAILABLE"].includes(error.code) || Date.now() - heardAt > ABSENT_MS) throw error;
        }
      }
      done();
      if (started && found.has_started) {
        return started(found.changes ? found : await call(`${SERVICE}/GetOperation`, { id: found.id }, signal));
      }
      if (found.state === "FAILED") throw new ApiError(found.text, { reason: found.reason });
      const aside = found.record_sets_text ? [found.record_sets_text] : [];
      const rest = found.state === "WAITING" && h("p", null, "Then repeat this command to go on.");
      return h("div", { class: "preview", role: "status" }, sentences([found.text, ...aside], found.warnings), rest);
    },
  });
}

/** Ask whether to end an operation of the status. */
export function cancelOperation({ id, title }, done) {
  openDialog({
    title: `Cancel: ${title}`,
    preview: async () => ({
      body: h("p", null, "A move that still waits is taken back. What is done stays."),
      confirm: "Cancel the operation",
    }),
    run: async () => {
      const { text } = await call(`${SERVICE}/CancelOperation`, { id });
      done();
      return text;
    },
  });
}

/** Return what an operation does, with the time left. */
export function progress({ text, seconds_left: seconds }) {
  return seconds === undefined ? text : `${text} (about ${duration(seconds * 1000)} left)`;
}

/** Describe texts and warnings of the engine. */
export function sentences(texts, warnings = []) {
  const lines = texts.flatMap((text) => text.split("\n"));
  return [lines.map((line) => h("p", null, prose(line))), warnings.map((warning) => caution(warning))];
}

/** Return whether a preview deletes records that are not set aside. */
export function discardsRecords(preview) {
  return preview.loses_records;
}

/** Return the mirror topics whose topics lose records in a preview, with their truncations. */
export function losses({ plan, changes }) {
  const all = plan?.discards.map(discards) ?? changes.results;
  return all.filter(({ truncations }) => truncations.some((entry) => entry.messages_truncated));
}

function discards({ mirror_topic: { name }, partitions }) {
  return { name, truncations: partitions };
}

function isRunning({ state, reason }) {
  return state === "RUNNING" || (state === "WAITING" && ["UNATTENDED", "SAVE_RECORDS"].includes(reason));
}

async function watch(start, { id, has_started: hasStarted }, due, signal) {
  const saved = due.map(({ name, truncations }) => ({ mirror_topic: name, partitions: truncations }));
  try {
    return await call(`${SERVICE}/WatchOperation`, { id, saved }, signal);
  } catch (error) {
    if (error.reason !== "OPERATION_NOT_FOUND") throw error;
    // The engine has a new leader. Only a change that has waited for a first copy still has to start.
    return call(`${SERVICE}/StartOperation`, { ...start, resume: hasStarted || !start.wait_for_copy }, signal);
  }
}

function downloaded(role, saved, isComplete) {
  if (!may(role, "admin")) return h("p", null, "With the role admin, you can download these records first.");
  if (!saved) return null;
  if (isComplete) {
    return h("p", { role: "status" }, "The records are downloaded. Check that your browser has saved them.");
  }
  return caution("The topic has received more records. Stop its producers, and download the records again.");
}

/** Let the browser save the discarded records as one file. An error leaves no incomplete file. */
async function download({ link, file }, losing, signal) {
  const parts = [];
  for (const { name, truncations } of losing) {
    for (const { partition, offset_truncated_to: start, messages_truncated: count, of_mirror } of truncations) {
      const request = { name, link, partition, of_mirror, offset: start, end_offset: start + count };
      while (request.offset < request.end_offset) {
        const { lines, next } = await readLines("ReadDiscardedRecords", request, signal);
        parts.push(lines);
        request.offset = next;
      }
    }
  }
  saveFile(file, parts);
}
