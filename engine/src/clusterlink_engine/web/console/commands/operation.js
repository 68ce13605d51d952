/** The dialog of every operation of the engine: show its preview, start it, and watch it. */

import { ApiError, call } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { duration } from "../format.js";
import { caution, prose } from "../parts.js";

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
 * @param {function(): void} done Called after each change.
 */
export function openOperation({ request, describe, started, ...dialog }, done) {
  let preview = null;
  openDialog({
    ...dialog,
    isInterruptible: true,
    preview: async (values, signal) => {
      preview = await call(`${SERVICE}/StartOperation`, { ...request(values), validate_only: true }, signal);
      const shown = describe(preview);
      return preview.confirmation.cannot_set_aside ? { ...shown, confirm: "" } : shown;
    },
    run: async (values, { report, signal }) => {
      const start = { ...request(values), confirmation: preview.confirmation };
      let found = await call(`${SERVICE}/StartOperation`, start, signal);
      let heardAt = Date.now();
      while (isRunning(found) && !(started && found.has_started)) {
        report(progress(found));
        await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
        try {
          found = await watch(start, found, signal);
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
  return state === "RUNNING" || (state === "WAITING" && reason === "UNATTENDED");
}

async function watch(start, { id, has_started: hasStarted }, signal) {
  try {
    return await call(`${SERVICE}/WatchOperation`, { id }, signal);
  } catch (error) {
    if (error.reason !== "OPERATION_NOT_FOUND") throw error;
    // The engine has a new leader. Only a change that has waited for a first copy still has to start.
    return call(`${SERVICE}/StartOperation`, { ...start, resume: hasStarted || !start.wait_for_copy }, signal);
  }
}
