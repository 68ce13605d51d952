/** Problems with their advice: the first thing that an operator sees. */

import { advice } from "../advice.js";
import { h } from "../dom.js";
import { counted, isOld, number, since, timeOfDay, totalLag } from "../format.js";
import { plainTitle } from "../names.js";
import { errorText, icon, section, to, toTopic } from "../parts.js";
import { address } from "../router.js";

const TONES = { STOPPED: "bad", SILENT: "bad" };

/** Describe the problems, the worst first and large, with the records that are at risk. */
export function problemList(context) {
  const { problems, causes, cause_count: count, links } = context.status.value;
  // The list of problems is limited, so many with one cause can hide another.
  const isHidden = (cause) => !problems.some((entry) => keyOf(entry, false) === keyOf(cause, false));
  const [worst, ...others] = grouped([...problems, ...causes.filter(isHidden)]);
  const concerned = worst[0].link ? links.filter((link) => link.name === worst[0].link) : links;
  const lag = totalLag(concerned.map((link) => link.lag));
  return [
    h(
      "div",
      { class: `verdict ${toneOfProblem(worst[0])}`, key: "verdict" },
      icon(toneOfProblem(worst[0])),
      h("div", { class: "head" }, subject(worst, "title", context)),
      ["link", "engine"].includes(worst[0].kind) && lag.partitions + lag.unknown_partitions > 0 && risk(lag),
      h("div", { class: "body" }, explanation(worst, context)),
    ),
    others.length > 0 &&
      section(
        counted(Math.max(count - 1, others.length), "more problem"),
        cards(others, context, 0),
        count > causes.length &&
          h("p", { class: "quiet" }, `The ${counted(causes.length, "worst problem")} are shown.`),
      ),
  ];
}

/**
 * Describe some problems as cards, for the page of a link, mirror topic or route.
 *
 * Warnings after the first `unfolded` cards show only their title, so that they do not push the page off the screen.
 */
export function problemCards(problems, context, unfolded = Infinity) {
  return problems.length > 0 && cards(grouped(problems), context, unfolded);
}

/** Return the tone of a problem: bad or warning. */
export function toneOfProblem({ severity }) {
  return TONES[severity] ?? "warning";
}

function cards(groups, context, unfolded) {
  const card = (group, index) => {
    const tone = toneOfProblem(group[0]);
    const isFolded = tone === "warning" && index >= unfolded;
    const body = explanation(group, context);
    return h(
      "li",
      { key: keyOf(group[0], true), class: `problem ${tone}${isFolded ? " folded" : ""}` },
      icon(tone),
      h(
        "div",
        null,
        subject(group, "", context),
        isFolded ? h("details", null, h("summary", null, "What to do"), body) : body,
      ),
    );
  };
  return h("ul", { class: "problems", key: "problems" }, groups.map(card));
}

function risk(lag) {
  const isUnknown = !lag.as_of || (lag.unknown_partitions > 0 && !lag.records);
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
    isOld(lag) && h("p", { class: "age" }, `Estimate from ${timeOfDay(lag.as_of)}`),
  );
}

/** Put problems of mirror topics together if they have the same. */
function grouped(problems) {
  return [...Map.groupBy(problems, (entry) => keyOf(entry, false)).values()];
}

function keyOf({ code, kind, link, name, reason }, isSingle) {
  const isTopic = kind === "mirror topic" && !isSingle;
  return [code, kind, link, isTopic ? "" : name, kind === "engine" ? reason : ""].join("\n");
}

/** Describe what has the problem, and since when. */
function subject(group, size, { path, status }) {
  const [first] = group;
  const cause = status.value?.causes.find((entry) => keyOf(entry, false) === keyOf(first, false));
  const count = group.length > 1 ? (cause?.name_count ?? group.length) : first.name_count;
  const isAlone = !(count > 1);
  const page = first.link && (isAlone ? pageOf(first) : ["links", first.link]);
  const title = isAlone
    ? plainTitle(first.title)
    : `${number(count)} ${first.plural_title} (link ${first.link})`;
  return [
    h("h2", { class: size }, page && address(page) !== address(path) ? to(page, title) : title),
    isAlone && first.since && h("p", { class: "help" }, since(first.since)),
  ];
}

function pageOf({ kind, link, name }) {
  if (kind === "route") return ["routes", name];
  return kind === "mirror topic" ? ["links", link, "topics", name] : ["links", link];
}

/** Describe what happened, and what the user can do. */
function explanation(group, context) {
  const entry = ({ link, name, reason }) => h("li", { key: name }, toTopic(link, name), " ", errorText(reason));
  return [
    group.length === 1
      ? h("p", null, errorText(group[0].reason))
      : h("details", null, h("summary", null, "Show them"), h("ul", null, group.map(entry))),
    advice(group, context),
  ];
}
