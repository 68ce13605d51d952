/** Where a link stands between a failover and its failback, as the engine says it. */

import { failBack } from "../commands/recovery.js";
import { restore } from "../commands/restore.js";
import { may } from "../commands/roles.js";
import { h } from "../dom.js";
import { SOURCE_IS_MIRROR, ago, counted, timeOfDay } from "../format.js";
import { commandLine, to } from "../parts.js";

const STAGES = { RESTORING: "Failback: copying to the remote cluster", REVERSED: "Failback: ready to move back" };

/** Describe the stage and the next step of a link of the status. Nothing unless it has one. */
export function nextSteps(link, { role, refresh }) {
  if (!link?.recovery) return null;
  const { stage, text, next_step: next, other_steps: others, terraform } = link.recovery;
  const { failover, name } = link;
  const title = STAGES[stage] ?? (failover ? `Failed over at ${timeOfDay(failover.time)}` : "Failed over");
  const onclick = () => failBack(name, role, refresh);
  const undo = () => restore({ link: name }, role, refresh, "UNDO_FAILOVER");
  // A failback and an undo need the remote cluster.
  const isPossible = may(role, "operator") && link.state !== "UNAVAILABLE";
  const isOffered = isPossible && next.code.startsWith("clusterlink failback");
  return h(
    "section",
    { class: "next-steps", key: `next steps ${name}` },
    h("h2", null, title),
    h("p", { class: "quiet" }, "Link ", to(["links", name], name), failover ? missing(failover) : null),
    h("p", null, text),
    h("p", null, h("strong", null, "Next: "), next.text),
    commandLine(next.code),
    isOffered && h("p", null, h("button", { type: "button", onclick }, "Fail back\u00a0…")),
    others.map((other) => [h("p", null, h("strong", null, "Or: "), other.text), commandLine(other.code)]),
    others.length > 0 &&
      isPossible &&
      h("p", null, h("button", { type: "button", onclick: undo }, "Undo the failover\u00a0…")),
    terraform.length > 0 && [
      h("p", null, "In Terraform:"),
      h("ul", null, terraform.map((line) => h("li", null, line))),
    ],
  );
}

function missing({ mirror_topic_count: count, time, missing_records: records, source_is_mirror: isChain }) {
  const known = `Known to be missing: ${counted(records, "record")}.`;
  return [`: ${counted(count, "mirror topic")}, `, ago(time), `. ${known}${isChain ? ` ${SOURCE_IS_MIRROR}` : ""}`];
}
