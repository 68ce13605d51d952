/** The running switchover or failover of a route with its progress, or the result of the last one. */

import { sideName } from "../cluster.js";
import { h } from "../dom.js";
import { ago, counted, shortDuration, timeOfDay } from "../format.js";
import { caution, facts, icon, prose } from "../parts.js";

// Phases in their order, with what the engine does and what the clients notice.
const REVERSIBLE = {
  PREPARING: ["Prepare the target", "Work as before"],
  DRAINING: ["Let transactions end", "New transactions wait"],
  HOLDING: ["Copy the last records", "Producers wait"],
  COMMITTING: ["Commit", "Producers wait"],
};
const IRREVERSIBLE = {
  REVERSING: ["Reverse the topics", "Producers wait"],
  COPYING_GROUPS: ["Copy the groups", "Producers and commits wait"],
  SETTLING: ["Hand the groups over", "Work on the target"],
};
const FAILOVER = {
  FENCING: ["Close the connections", "Cannot connect"],
  FAILING_OVER: ["Fail the topics over", "Cannot connect"],
  SETTLING: IRREVERSIBLE.SETTLING,
};
const OF_SWITCHOVER = { ...REVERSIBLE, ...IRREVERSIBLE };
const PHASES = { ...OF_SWITCHOVER, ...FAILOVER };

/** Describe the latest switchover of a route, with some controls below it. Nothing if it has had none. */
export function latestSwitchover(route, controls) {
  const { switchover } = route;
  if (!switchover) return null;
  const { tone, title, body } = switchover.result === "RUNNING" ? running(route) : ended(route);
  return h(
    "section",
    { class: `switchover ${tone}`, key: "switchover" },
    h("h2", { "aria-live": "polite" }, icon(tone), h("span", null, title)),
    body,
    switchover.warnings.map((warning) => caution(prose(warning))),
    controls,
  );
}

function running({ phase, active, switchover, problems }) {
  const { to, message, holds_writes: isHeld, pause_ms: pause, max_pause_ms: limit, started_at: time } = switchover;
  const isBack = phase === "ROLLING_BACK";
  const limited = switchover.can_cancel ? ` (limit ${shortDuration(limit)})` : "";
  const doing = switchover.is_failover ? "Failing" : "Switching";
  return {
    tone: problems.some(({ code }) => code === "SWITCHOVER_STUCK") ? "bad" : isBack ? "warning" : "busy",
    title: isBack ? `Aborting: the clients stay on ${sideName(active)}` : `${doing} over to ${sideName(to)}`,
    body: [
      facts([
        ["Clients", h("strong", null, isBack ? "Producers wait" : PHASES[phase][1])],
        [
          isHeld ? "Write stall so far" : "Write stall",
          isHeld || pause ? [h("strong", null, shortDuration(pause)), limited] : "not yet",
        ],
        ["Started", time && ago(time)],
      ]),
      message && h("p", { class: "waits" }, h("strong", null, "Waiting: "), prose(message)),
      !isBack && progress(phase, switchover.is_failover),
    ],
  };
}

function progress(phase, isFailover) {
  const order = Object.keys(isFailover ? FAILOVER : OF_SWITCHOVER);
  const current = order.indexOf(phase);
  const hasPassed = phase in IRREVERSIBLE;
  const step = ([name, [work]]) => {
    const ahead = order.indexOf(name) - current;
    const [tone, word] = ahead < 0 ? ["good", "Done: "] : ahead ? ["neutral", "To do: "] : ["busy", "Now: "];
    return h(
      "li",
      { key: name, class: tone, "aria-current": ahead ? null : "step" },
      icon(tone),
      h(
        "div",
        null,
        h("p", null, h("span", { class: "unseen" }, word), work),
        h("p", { class: "help" }, name.replaceAll("_", " ")),
      ),
    );
  };
  const part = (kind, title, phases) =>
    h("div", { class: kind }, h("h3", null, title), h("ol", { "aria-label": title }, Object.entries(phases).map(step)));
  if (isFailover) return h("div", { class: "phases" }, part("irreversible", "Cannot be cancelled", FAILOVER));
  return h(
    "div",
    { class: "phases" },
    part("reversible", hasPassed ? "Done" : "Can be aborted", REVERSIBLE),
    part("irreversible", hasPassed ? "Point of no return: passed" : "Point of no return", IRREVERSIBLE),
  );
}

function ended({ active, switchover }) {
  const { to, result, message, warnings, pause_ms: pause, ended_at: time } = switchover;
  const isComplete = result === "COMPLETED";
  const but = warnings.length ? `, with ${counted(warnings.length, "warning")}` : "";
  const { loss } = switchover;
  const isClean = isComplete && !warnings.length && !(loss && (Number(loss.records) || loss.unknown_reason));
  const did = switchover.is_failover ? "Failed" : "Switched";
  return {
    tone: isClean ? "good" : "warning",
    title: isComplete ? `${did} over to ${sideName(to)}${but}` : `The switchover to ${sideName(to)} was aborted`,
    body: [
      h(
        "p",
        { class: "quiet" },
        time && [`At ${timeOfDay(time)}, `, ago(time), ". "],
        pause ? `Writes were held for ${shortDuration(pause)}.` : "No writes were held.",
        !isComplete && ` The clients stayed on ${sideName(active)}.`,
      ),
      loss && h("p", null, h("strong", null, loss.summary)),
      message && h("p", null, prose(message)),
    ],
  };
}
