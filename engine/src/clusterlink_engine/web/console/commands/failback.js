/** Failback of a whole link: show the engine's plan, ask once, and take its steps. */

import { ApiError, call } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { caution } from "../parts.js";
import { download } from "./restore.js";
import { may } from "./roles.js";
import { OPTIONS } from "./stop_options.js";

const LOOK_MS = 500;

const METHODS = {
  change_mirror_topics: "MirrorTopicService/ChangeMirrorTopics",
  resume_link: "LinkService/ResumeLink",
  update_link: "LinkService/UpdateLink",
  truncate_and_restore: "MirrorTopicService/TruncateAndRestoreMirrorTopic",
  switchover: "RouteService/Switchover",
};

/** Ask whether to return a link to its remote cluster. `done` is called after each change. */
export function failBack(link, role, done) {
  let plan = null;
  // Truncations by mirror topic at the time of the download.
  let saved = null;
  openDialog({
    title: `Fail back ${link}`,
    isInterruptible: true,
    fields: [{ ...OPTIONS.ignore_transactions, isRare: true }],
    preview: async (values, signal) => {
      plan = await call("LinkService/PlanFailback", { link, ...values }, signal);
      const all = plan.discards.map((entry) => ({ name: entry.mirror_topic.name, truncations: entry.partitions }));
      const isLosing = plan.discards.some((entry) => entry.messages_truncated);
      const isSaved = plan.discards.every(
        ({ mirror_topic: { name }, messages_truncated: count, partitions }) =>
          !count || JSON.stringify(partitions) === JSON.stringify(saved?.get(name)),
      );
      const run = async (cancelled) => {
        await download(link, all, `${link}.jsonl`, cancelled);
        saved = new Map(all.map(({ name, truncations }) => [name, truncations]));
      };
      return {
        body: [described(plan), saved && downloaded(isSaved)],
        step: isLosing && may(role, "admin") && { label: "Download the records", run },
        confirm: !plan.is_done && (!saved || isSaved) && (isLosing ? "Discard them and fail back" : "Fail back"),
        isDangerous: plan.discards.length > 0,
      };
    },
    run: (values, progress) => {
      const request = { link, ...values, confirmed_at: plan.time, accepted_codes: plan.risk_codes };
      return follow(plan, (signal) => call("LinkService/PlanFailback", request, signal), saved, done, progress);
    },
  });
}

function downloaded(isSaved) {
  if (isSaved) return h("p", { role: "status" }, "The records are downloaded.");
  return caution("The remote cluster has more records now. Stop its producers, and download the records again.");
}

function described({ preview, text, warnings }) {
  return [paragraphs(preview.length ? preview : [text]), warnings.map((warning) => caution(warning))];
}

function paragraphs(texts) {
  return texts.flatMap((text) => text.split("\n")).map((line) => h("p", null, line));
}

/** Take the steps of one plan after the other, and describe the last one. */
async function follow(first, ask, saved, done, { report, signal }) {
  let plan = first;
  while (!plan.is_done && !plan.needs_user) {
    report(plan.text);
    for (const step of plan.steps) await take(step, first, saved, signal);
    if (plan.steps.length) done();
    await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
    plan = await ask(signal);
  }
  done();
  const rest = plan.needs_user && h("p", null, "Then repeat this command to go on.");
  return h("div", { class: "preview", role: "status" }, described({ ...plan, preview: [] }), rest);
}

async function take(step, confirmed, saved, signal) {
  const kind = Object.keys(METHODS).find((name) => name in step);
  const request = step.discards && saved ? { ...step[kind], saved: savedOf(step, saved) } : step[kind];
  if (step.discards) {
    request.accepted = confirmed.discards.find((entry) => entry.mirror_topic.name === request.name)?.partitions;
  }
  const { results = [] } = await call(METHODS[kind], request, signal);
  const failed = results.find(({ reason }) => !["", "UNFINISHED", "NOT_TOGETHER"].includes(reason));
  if (failed) throw new ApiError(failed.message);
}

/** Return what was downloaded for a restore. An empty list would let the engine discard anything. */
function savedOf(step, saved) {
  const found = saved.get(step.truncate_and_restore.name);
  return found?.length ? found : step.discards.partitions.map((entry) => ({ ...entry, messages_truncated: 0 }));
}
