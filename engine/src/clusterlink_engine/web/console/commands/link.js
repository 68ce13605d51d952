/** Commands for a link: pause, resume, allow failback, delete and check. */

import { call } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { consequences } from "../findings.js";
import { counted } from "../format.js";
import { commandLine, state } from "../parts.js";

const SERVICE = "LinkService";

/** Ask whether to pause a link. */
export function pauseLink(link, done) {
  const count = counted(link.mirror_topic_count, "mirror topic");
  simple(link, done, {
    title: `Pause the link ${link.name}`,
    effect: `Copying of ${count} stops until you resume the link. The lag grows meanwhile.`,
    confirm: "Pause the link",
    method: "PauseLink",
    message: `The link ${link.name} is paused.`,
  });
}

/** Ask whether to resume a link. */
export function resumeLink(link, done) {
  const count = counted(link.mirror_topic_count, "mirror topic");
  simple(link, done, {
    title: `Resume the link ${link.name}`,
    effect: `Copying of ${count} continues where it stopped.`,
    confirm: "Resume the link",
    method: "ResumeLink",
    message: `The link ${link.name} copies again.`,
  });
}

/** Ask whether to change the mode of a link to BIDIRECTIONAL. */
export function allowFailback(link, done) {
  simple(link, done, {
    title: `Allow failback on the link ${link.name}`,
    effect:
      "The mode changes to BIDIRECTIONAL, so that you can reverse mirror topics and restore stopped ones. Copying " +
      "continues as before. The mode cannot change back.",
    confirm: "Change the mode",
    method: "UpdateLink",
    request: { link: { name: link.name, mode: "BIDIRECTIONAL" }, update_mask: "mode" },
    message: `The link ${link.name} is BIDIRECTIONAL.`,
  });
}

/** Ask whether to delete a link, and to detach the mirror topics that it has created automatically. */
export function deleteLink({ name }, done) {
  let detaches = false;
  openDialog({
    title: `Delete the link ${name}`,
    preview: async (_, signal) => {
      const { mirror_topics: topics } = await call("MirrorTopicService/ListMirrorTopics", { link: name }, signal);
      const live = topics.filter((topic) => topic.lag); // A stopped mirror topic has no lag.
      const manual = live.filter((topic) => !topic.automatic);
      if (manual.length) {
        const count = counted(manual.length, "live mirror topic");
        return { body: h("p", null, `The link has ${count} that it did not create. Stop or delete them first.`) };
      }
      detaches = live.length > 0;
      const detach = { action: "DELETE", link: name, all: true, topic_disposal: "KEEP_TOPIC", validate_only: true };
      const planned = await call("MirrorTopicService/ChangeMirrorTopics", detach, signal);
      return {
        body: [
          h("p", null, "The link, its credentials and its history of stopped mirror topics are deleted."),
          h("p", null, detaches ? "Its automatic mirror topics are detached first." : "Topics keep their data."),
          // Without its link, no mirror topic is created again.
          consequences(planned.consequences.filter(({ code }) => code !== "CREATED_AGAIN")),
        ],
        confirm: detaches ? `Detach ${counted(live.length, "mirror topic")} and delete the link` : "Delete the link",
        isDangerous: true,
      };
    },
    run: async () => {
      await call(`${SERVICE}/DeleteLink`, { name, detach_automatic_mirror_topics: detaches });
      done();
      return `The link ${name} is deleted.`;
    },
  });
}

function simple(link, done, { title, effect, confirm, method, request = { name: link.name }, message }) {
  openDialog({
    title,
    preview: async () => ({ body: h("p", null, effect), confirm }),
    run: async () => {
      await call(`${SERVICE}/${method}`, request);
      done();
      return message;
    },
  });
}

/** Check everything that a link needs on both clusters. Nothing is changed. */
export function checkLink(name) {
  openDialog({
    title: `Check of the link ${name}`,
    preview: async (_, signal) => {
      const { checks } = await call(`${SERVICE}/CheckLink`, { name }, signal);
      return { body: checkResults(checks), isFinal: true };
    },
  });
}

/** Describe the results of a check, the problems first. */
export function checkResults(checks) {
  const problems = checks.filter((check) => check.status !== "PRESENT");
  // One refused connection leaves dozens of checks without a result, all for the same reason.
  const causes = Map.groupBy(problems, (one) => (one.status === "UNKNOWN" ? `${one.side} ${one.detail}` : one));
  const met = checks.filter((check) => check.status === "PRESENT");
  const commands = [...new Set(checks.map((check) => check.command).filter(Boolean))];
  return [
    h(
      "p",
      null,
      problems.length ? `${counted(causes.size, "problem")} found.` : "Everything that the link needs is there.",
    ),
    h("ul", { class: "checks" }, [...causes.values()].map(result)),
    commands.length > 0 && [h("p", null, "These commands solve them:"), commands.map(commandLine)],
    met.length > 0 &&
      h(
        "details",
        null,
        h("summary", null, `${counted(met.length, "requirement")} met`),
        h("ul", { class: "checks" }, met.map((check) => result([check]))),
      ),
  ];
}

function result([check, ...others]) {
  return h(
    "li",
    null,
    state(check.status),
    h("strong", null, ` ${check.check} ${others.length ? `and ${counted(others.length, "other check")} ` : ""}`),
    `(${check.side.toLowerCase()} cluster, for ${check.needed_by})`,
    check.detail && h("p", { class: "help" }, check.detail),
  );
}
