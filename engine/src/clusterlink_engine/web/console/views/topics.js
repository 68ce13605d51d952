/** Table of mirror topics, for the page of a link and for the page with all mirror topics. */

import { call } from "../api.js";
import { h } from "../dom.js";
import { behind, byteRate, byteSize, number, shortLag } from "../format.js";
import { errorText, missing, state, terraformMark, to, toTopic, toneOf } from "../parts.js";
import { select } from "../router.js";
import { table } from "../table.js";

const ORDER = ["bad", "warning", "busy", "neutral", "good"];

/** Return the feed with the mirror topics of a link, or of all links. */
export function topicsFeed(link = "") {
  const request = { link, include_usage: true };
  return { every: 5_000, read: (signal) => call("MirrorTopicService/ListMirrorTopics", request, signal) };
}

/** The page with the mirror topics of all links. */
export const allTopics = {
  title: () => "Mirror topics",
  feeds: () => ({ topics: topicsFeed() }),
  draw: ({ feeds, query }) =>
    feeds.topics.value ? topicList(feeds.topics.value.mirror_topics, query) : missing(feeds.topics),
};

/**
 * Describe mirror topics, the worst first, with buttons that show only one state.
 *
 * @param {Array<object>} all Mirror topics.
 * @param {Object<string, string>} query Query of the address.
 * @param {object} [options] `link` if all belong to it, and `selection` and `commands` as for `table`.
 */
export function topicList(all, query, { link, selection, commands } = {}) {
  const states = Map.groupBy(all, (topic) => topic.state);
  const rows = [...(query.state ? (states.get(query.state) ?? []) : all)].sort(worstFirst);
  const stateButton = ([name, topics]) =>
    h(
      "button",
      {
        type: "button",
        class: "small",
        "aria-pressed": String((query.state ?? "") === name),
        onclick: () => select({ state: name }),
      },
      `${name.replaceAll("_", " ") || "all"} ${number(topics.length)}`,
    );
  return [
    (states.size > 1 || query.state) &&
      h(
        "div",
        { class: "states", role: "group", "aria-label": "Show only one state" },
        [["", all], ...states].map(stateButton),
      ),
    table({
      id: "topics",
      label: "mirror topics",
      rows,
      query,
      isSearch: !link,
      key: (topic) => topic.name,
      text: (topic) => (link ? topic.name : `${topic.name}\n${topic.source_topic}\n${topic.link}`),
      note: (topic) => reason(topic, link),
      selection,
      commands,
      columns: [
        {
          title: "Mirror topic",
          value: (topic) => topic.name,
          cell: (topic) => [toTopic(topic.link, topic.name), terraformMark(topic)],
        },
        !link && { title: "Link", value: (one) => one.link, cell: (one) => to(["links", one.link], one.link) },
        { title: "State", value: (topic) => topic.state, cell: (topic) => state(topic.state) },
        measure("Partitions", (topic) => topic.partition_count || undefined, number),
        measure("Size", (topic) => topic.size_bytes, byteSize),
        // Applications write to a stopped topic, so the 0 bytes that the link copies would mislead.
        measure("Throughput", (topic) => topic.bytes_per_second, byteRate, (topic) => topic.state !== "STOPPED"),
        {
          title: "Lag",
          value: (topic) => topic.lag?.records ?? -1,
          first: "high",
          numeric: true,
          cell: (topic) => topic.lag && h("span", { class: "wraps" }, shortLag(topic.lag)),
        },
        {
          title: "Time behind",
          value: (topic) => topic.lag?.lag_ms ?? -1,
          first: "high",
          numeric: true,
          cell: (topic) => (topic.lag ? behind(topic.lag.lag_ms) : ""),
        },
      ].filter(Boolean),
    }),
  ];
}

/** Return a column with a number. `read` returns undefined if the number is unknown. */
function measure(title, read, format, applies = () => true) {
  const text = (value) => (value === undefined ? "unknown" : format(value));
  return {
    title,
    value: (topic) => read(topic) ?? -1,
    first: "high",
    numeric: true,
    cell: (topic) => applies(topic) && text(read(topic)),
  };
}

/** Describe what a mirror topic waits for or why it has failed, unless the page says the same of the link. */
function reason(topic, link) {
  if (link?.error && topic.error === link.error) return "";
  if (topic.error_message) return errorText(topic.error_message, topic.error);
  const block = topic.producers_blocked ? "producers of the source are blocked" : "";
  const text = topic.state_detail || topic.problem?.reason || block;
  return text && errorText(text);
}

function worstFirst(a, b) {
  return ORDER.indexOf(toneOf(a.state)) - ORDER.indexOf(toneOf(b.state)) || a.name.localeCompare(b.name);
}
