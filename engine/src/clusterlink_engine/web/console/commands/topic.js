/** Commands for a single mirror topic: change, rebuild, cancel and clear warnings. */

import { ApiError, call } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { consequences, copyEstimate } from "../findings.js";
import { counted } from "../format.js";
import { icon } from "../parts.js";
import { fromLines, toLines } from "./properties.js";
import { OPERATIONS } from "./operation_table.js"; // Made by web/operation_table.py.

const SERVICE = "MirrorTopicService";

/** Return why a command has changed nothing, or an empty text if it has changed the mirror topic. */
function noteOf({ name, note }) {
  return note && `Nothing to do for ${name}: ${note}.`;
}

/** Apply an action to a mirror topic, and return the mirror topic. Throws an ApiError if that is refused. */
async function changeOne(action, { name, link }, fields = {}, signal = undefined) {
  const { results } = await call(`${SERVICE}/ChangeMirrorTopics`, { action, link, names: [name], ...fields }, signal);
  const [{ mirror_topic: changed, reason, message }] = results;
  if (reason) throw new ApiError(message, { reason });
  return changed;
}

/** Field for the settings that a link does not copy. */
export const configField = {
  name: "config",
  label: "Own settings of the topic",
  kind: "lines",
  help: "One NAME=VALUE on each line, for settings that the link does not copy from the source.",
  path: "mirror_topic.config",
};

/** Ask for other settings of a mirror topic. */
export function configureTopic(topic, done) {
  const request = (values, isPreview) => ({
    mirror_topic: { name: topic.name, link: topic.link, config: fromLines(values.config) },
    update_mask: "config",
    validate_only: isPreview,
  });
  openDialog({
    title: `Change the settings of ${topic.name}`,
    isForm: true,
    fields: [configField],
    values: { config: toLines(topic.config) },
    preview: async (values, signal) => {
      const changed = await call(`${SERVICE}/UpdateMirrorTopic`, request(values, true), signal);
      const before = toLines(topic.config) || "none";
      const after = toLines(changed.config) || "none";
      return {
        body: [
          h("p", null, "Own settings now:"),
          h("pre", null, before),
          h("p", null, "After the change:"),
          h("pre", null, after),
        ],
        confirm: "Change the settings",
      };
    },
    run: async (values) => {
      const found = await call(`${SERVICE}/UpdateMirrorTopic`, request(values, false));
      done();
      return noteOf(found) || `The settings of ${topic.name} are changed.`;
    },
  });
}

/** Ask whether to copy a failed mirror topic again. */
export function rebuildTopic(topic, done) {
  let accepted = {};
  openDialog({
    title: `Rebuild ${topic.name}`,
    fields: OPERATIONS.REBUILD.fields,
    preview: async (values, signal) => {
      const planned = await changeOne("REBUILD", topic, { ...values, validate_only: true }, signal);
      if (planned.note) return { body: h("p", null, noteOf(planned)) };
      accepted = planned.idle_log_ends;
      const found = await call(`${SERVICE}/GetMirrorTopic`, { name: topic.name, link: topic.link }, signal);
      const offsets = found.partitions.reduce(
        (sum, { log_end_offset: end, log_start_offset: start }) => sum + (end > start && start >= 0 ? end - start : 0),
        0,
      );
      return {
        body: [
          offsets > 0 && h("p", { class: "figure" }, `About ${counted(offsets, "record")} will be deleted`),
          consequences(planned.consequences),
          copyEstimate(planned.copy_estimate),
        ],
        confirm: "Delete the topic and rebuild it",
        isDangerous: true,
      };
    },
    run: async (values) => {
      const found = await changeOne("REBUILD", topic, { ...values, accepted_log_ends: accepted });
      done();
      return noteOf(found) || `${topic.name} is being rebuilt.`;
    },
  });
}

/** Ask whether to cancel a promote or a reverse. */
export function cancelTopic(topic, done) {
  openDialog({
    title: `Cancel the operation of ${topic.name}`,
    preview: async () => ({
      body: h("p", null, "The topic remains a mirror topic, and copying continues as before."),
      confirm: "Cancel the operation",
    }),
    run: async () => {
      const found = await changeOne("CANCEL", topic);
      done();
      return noteOf(found) || `${topic.name} is a mirror topic as before.`;
    },
  });
}

/** Ask whether to remove the warnings of a mirror topic. */
export function clearWarnings(topic, done) {
  openDialog({
    title: `Clear the warnings of ${topic.name}`,
    preview: async () => ({
      body: [
        h("p", null, "These warnings are removed. Compare the topic with its source before, with clusterlink verify."),
        topic.warnings.map((warning) => h("p", { class: "message warning" }, icon("warning"), warning.message)),
      ],
      confirm: "Clear the warnings",
    }),
    run: async () => {
      const found = await call(`${SERVICE}/ClearMirrorTopicWarnings`, { name: topic.name, link: topic.link });
      done();
      return noteOf(found) || `The warnings of ${topic.name} are removed.`;
    },
  });
}
