/** Problems with their advice: the first thing that an operator sees. */

import { advice, kindOf, toneOfProblem } from "../advice.js";
import { may } from "../commands/roles.js";
import { h } from "../dom.js";
import { counted, duration, number, since, timeOfDay, totalLag } from "../format.js";
import { commandLine, icon, section, to, toTopic } from "../parts.js";

// More problems of the same kind are shown as one.
const ALONE = 2;
// A source that responds regularly has been heard within this time.
const SILENT_MS = 10_000;

/** Describe the problems, the worst first and large, with the records that are at risk. */
export function problemList({ status, role, refresh }) {
  const { problems, problem_count: count, links } = status.value;
  const [worst, ...others] = grouped(problems);
  const concerned = worst[0].link ? links.filter((link) => link.name === worst[0].link) : links;
  const lag = totalLag(concerned.map((link) => link.lag));
  return [
    h(
      "div",
      { class: `verdict ${toneOfProblem(worst[0])}`, key: "verdict" },
      icon(toneOfProblem(worst[0])),
      h("div", { class: "head" }, subject(worst, links, "title")),
      lag.partitions + lag.unknown_partitions > 0 && risk(lag),
      h("div", { class: "body" }, explanation(worst, links, role, refresh)),
    ),
    others.length > 0 &&
      section(
        `${counted(count - worst.length, "more problem")}`,
        h(
          "ul",
          { class: "problems" },
          others.map((group) => {
            const tone = toneOfProblem(group[0]);
            return h(
              "li",
              { key: keyOf(group[0], true), class: "problem" },
              icon(tone),
              h("div", null, subject(group, links, ""), explanation(group, links, role, refresh)),
            );
          }),
        ),
        count > problems.length &&
          h("p", { class: "quiet" }, `The ${counted(problems.length, "worst problem")} are shown.`),
      ),
  ];
}

function risk(lag) {
  const isUnknown = !lag.as_of || (lag.unknown_partitions > 0 && !lag.records);
  const isOld = lag.as_of && lag.age_ms > SILENT_MS;
  return h(
    "div",
    { class: "risk" },
    h(
      "p",
      { class: "title" },
      isUnknown ? "Unknown" : `${number(lag.records)}${lag.unknown_partitions ? " or more" : ""}`,
    ),
    h(
      "p",
      null,
      isUnknown ? "how many records are missing" : `${lag.records === 1 ? "record" : "records"} not copied yet`,
    ),
    isOld && h("p", { class: "age" }, `Estimate from ${timeOfDay(lag.as_of)}. Later records are unknown.`),
  );
}

/** Put problems of mirror topics together if many have the same. */
function grouped(problems) {
  const groups = [...Map.groupBy(problems, (entry) => keyOf(entry, false)).values()];
  return groups.flatMap((group) => (group.length > ALONE ? [group] : group.map((entry) => [entry])));
}

function keyOf(problem, isSingle) {
  const { kind, link, name, reason } = problem;
  const isTopic = kind === "mirror topic" && !isSingle;
  return [kindOf(problem), link, isTopic ? "" : name, kind === "engine" ? reason : ""].join("\n");
}

/** Describe what has the problem, and since when. */
function subject(group, links, size) {
  const [first] = group;
  const isAlone = group.length === 1;
  const isTopic = isAlone && first.kind === "mirror topic";
  const page = first.link && ["links", first.link, ...(isTopic ? ["topics", first.name] : [])];
  const { title } = advice(group);
  return [
    h("h2", { class: size }, page ? to(page, title) : title),
    isAlone && first.since && !silenceOf(first, links) && h("p", null, since(first.since)),
  ];
}

/** Return what happened. The number of missing records, which the engine's text has too, is shown beside it. */
function reasonOf(problem, links) {
  if (kindOf(problem) !== "unreachable") return problem.reason;
  return `${linkOf(problem, links)?.error_message ?? ""} ${silenceOf(problem, links)}`;
}

/** Return for how long the source of a link has not responded. Empty if that is unknown, or not the problem. */
function silenceOf(problem, links) {
  const lag = linkOf(problem, links)?.lag;
  if (kindOf(problem) !== "unreachable" || !lag) return "";
  return `The source has not responded ${lag.as_of ? `for ${duration(lag.age_ms)}` : "since the engine started"}.`;
}

function linkOf(problem, links) {
  return links.find(({ name }) => name === problem.name);
}

/** Describe what happened, and what the user can do. */
function explanation(group, links, role, refresh) {
  const [first] = group;
  const isAlone = group.length === 1;
  const { help, actions } = advice(group, refresh);
  const offered = actions.filter((action) => may(role, action.role));
  return [
    isAlone
      ? h("p", null, reasonOf(first, links))
      : h(
          "details",
          null,
          h("summary", null, "Show them"),
          h(
            "ul",
            null,
            group.map((entry) => h("li", { key: entry.name }, toTopic(entry.link, entry.name), ` ${entry.reason}`)),
          ),
        ),
    help && h("p", { class: "advice" }, help),
    h(
      "div",
      { class: "actions" },
      offered.map((action) => h("button", { type: "button", onclick: action.run }, action.label)),
    ),
    isAlone &&
      first.command &&
      h("details", null, h("summary", null, "On the command line"), commandLine(first.command)),
  ];
}
