/** What to do after a failover, as the engine lists it. */

import { h } from "../dom.js";
import { SOURCE_IS_MIRROR, ago, counted, timeOfDay } from "../format.js";
import { commandLine, to } from "../parts.js";

/** Describe the next steps for a link of the status. Nothing if none of its mirror topics was failed over. */
export function nextSteps(link) {
  if (!link?.failover) return null;
  const { mirror_topic_count: count, time, missing_records: missing, next_steps: steps } = link.failover;
  return h(
    "section",
    { class: "next-steps", key: `next steps ${link.name}` },
    h("h2", null, `Failed over at ${timeOfDay(time)}: what to do next`),
    h(
      "p",
      { class: "quiet" },
      [`${counted(count, "mirror topic")} of `, to(["links", link.name], link.name), ", ", ago(time), ". "],
      `Known to be missing: ${counted(missing, "record")}.`,
      link.failover.source_is_mirror ? ` ${SOURCE_IS_MIRROR}` : null,
    ),
    h(
      "ol",
      null,
      steps.map(({ text, code }) => h("li", null, h("div", null, h("p", null, text), commandLine(code)))),
    ),
  );
}
