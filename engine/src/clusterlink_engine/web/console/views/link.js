/** Page of a link: its mirror topics, its tasks and its consumer groups. */

import { advice } from "../advice.js";
import { call } from "../api.js";
import { CHANGES, change } from "../commands/changes.js";
import { allowFailback, checkLink, deleteLink, pauseLink, resumeLink } from "../commands/link.js";
import { changeLink } from "../commands/link_form.js";
import { restore } from "../commands/restore.js";
import { may, missingRole } from "../commands/roles.js";
import { createTopic } from "../commands/topic.js";
import { h } from "../dom.js";
import { behind, number, shortLag, since, totalLag } from "../format.js";
import { facts, missing, problem, section, state, toTopic, toneOf } from "../parts.js";
import { open, select } from "../router.js";
import { Selection, table } from "../table.js";
import { consumerGroups, groupsFeed } from "./groups.js";
import { charts, historyFeed } from "./history.js";

const ORDER = ["bad", "warning", "busy", "neutral", "good"];
const GUARDS = { ACL: "denied by an ACL, except for super users", DETECTION_ONLY: "detected, not prevented" };

/** The page of a link. */
export const link = {
  title: ([, name]) => `Link ${name}`,
  feeds: ([, name], changed) => ({
    link: { every: 3_000, read: (signal) => call("LinkService/GetLink", { name }, signal) },
    topics: { every: 5_000, read: (signal) => call("MirrorTopicService/ListMirrorTopics", { link: name }, signal) },
    history: historyFeed({ link: name }),
    groups: groupsFeed({ link: name }),
    selection: new Selection(changed),
  }),
  draw: (context) => {
    const { feeds, changed, query } = context;
    if (!feeds.link.value) return missing(feeds.link);
    return [
      about(context),
      topicTable(context),
      charts(feeds.history, changed),
      tasks(feeds.link.value),
      consumerGroups(feeds.groups, query, feeds.link.value.name),
    ];
  },
};

function about({ feeds, role, refresh, status }) {
  const found = feeds.link.value;
  const topics = feeds.topics.value?.mirror_topics ?? [];
  const button = (label, run) => h("button", { type: "button", onclick: run }, label);
  const known = status.value?.problems.find((entry) => entry.kind === "link" && entry.name === found.name);
  const left = () => {
    refresh();
    open([]);
  };
  return [
    found.error && problem(`${found.error}: ${found.error_message}`, known && advice([known]).help),
    facts([
      ["State", h("span", null, state(found.state), " ", since(found.state_since))],
      ["Lag", feeds.topics.value && shortLag(totalLag(topics.map((topic) => topic.lag).filter(Boolean)))],
      ["Remote cluster", found.remote_cluster.bootstrap_servers.join(", ")],
      ["Mode", found.mode],
      ["Topic prefix", found.topic_prefix],
      ["Writes of other clients", GUARDS[found.write_guard]],
    ]),
    h(
      "div",
      { class: "actions", key: "actions" },
      may(role, "operator") && [
        found.paused
          ? button("Resume\u00a0…", () => resumeLink(found, refresh))
          : button("Pause\u00a0…", () => pauseLink(found, refresh)),
        topics.length > 0 &&
          button("Fail over all\u00a0…", () => change("FAILOVER", { link: found.name, all: true }, refresh)),
        topics.length > 0 &&
          button("Promote all\u00a0…", () => change("PROMOTE", { link: found.name, all: true }, refresh)),
        found.mode === "BIDIRECTIONAL" &&
          topics.some((topic) => topic.state === "STOPPED") &&
          button("Restore all\u00a0…", () => restore({ link: found.name }, role, refresh)),
      ],
      button("Check", () => checkLink(found.name)),
      may(role, "admin") && [
        button("Change\u00a0…", () => changeLink(found, refresh)),
        found.mode === "DESTINATION" &&
          !found.topic_prefix &&
          button("Allow failback\u00a0…", () => allowFailback(found, refresh)),
        button("Delete\u00a0…", () => deleteLink(found, left)),
      ],
    ),
    missingRole(role) && h("p", { class: "quiet" }, missingRole(role)),
  ];
}

function topicTable({ feeds, query, role, refresh }) {
  if (!feeds.topics.value) return section("Mirror topics", missing(feeds.topics));
  const all = feeds.topics.value.mirror_topics;
  const states = Map.groupBy(all, (topic) => topic.state);
  const rows = [...(query.state ? (states.get(query.state) ?? []) : all)].sort(worstFirst);
  return section(
    "Mirror topics",
    feeds.topics.error && problem(feeds.topics.error.message),
    states.size > 1 &&
      h(
        "div",
        { class: "states", role: "group", "aria-label": "Show only one state" },
        [["", all], ...states].map(([name, topics]) =>
          h(
            "button",
            {
              type: "button",
              class: "small",
              "aria-pressed": String((query.state ?? "") === name),
              onclick: () => select({ state: name }),
            },
            `${name.replaceAll("_", " ") || "all"} ${topics.length}`,
          ),
        ),
      ),
    table({
      id: "topics",
      label: "mirror topics",
      rows,
      query,
      key: (topic) => topic.name,
      selection: may(role, "operator") ? feeds.selection : null,
      commands: (topics) => commands(topics, feeds, refresh),
      columns: [
        { title: "Mirror topic", value: (topic) => topic.name, cell: (topic) => toTopic(topic.link, topic.name) },
        { title: "State", value: (topic) => topic.state, cell: (topic) => state(topic.state) },
        {
          title: "Lag",
          value: (topic) => topic.lag?.records ?? -1,
          first: "high",
          numeric: true,
          cell: (topic) => shortLag(topic.lag),
        },
        {
          title: "Behind",
          value: (topic) => topic.lag?.lag_ms ?? -1,
          first: "high",
          numeric: true,
          cell: (topic) => (topic.lag ? behind(topic.lag.lag_ms) : ""),
        },
        { title: "Why", cell: (topic) => reason(topic, feeds.link.value) },
      ],
    }),
    may(role, "admin") &&
      h(
        "p",
        null,
        h(
          "button",
          { type: "button", onclick: () => createTopic(feeds.link.value, refresh) },
          "Create a mirror topic\u00a0…",
        ),
      ),
  );
}

/** Return what a mirror topic waits for or why it has failed, unless the page says the same of the link. */
function reason(topic, { error }) {
  if (error && topic.error === error) return "";
  const block = topic.producers_blocked ? "producers of the source are blocked" : "";
  return topic.error_message || topic.state_detail || block;
}

function worstFirst(a, b) {
  return ORDER.indexOf(toneOf(a.state)) - ORDER.indexOf(toneOf(b.state)) || a.name.localeCompare(b.name);
}

/** Describe the commands for the selected mirror topics. */
function commands(topics, { link: { value }, selection }, refresh) {
  const name = value.name;
  const done = () => {
    selection.clear();
    refresh();
  };
  return h(
    "div",
    { class: "actions selected", role: "group", "aria-label": "Selected mirror topics" },
    h("span", { role: "status" }, `${number(topics.length)} selected`),
    Object.entries(CHANGES)
      .filter(([, command]) => topics.some((topic) => command.applies(topic, value)))
      .map(([action, command]) =>
        h(
          "button",
          {
            type: "button",
            onclick: () => change(action, { link: name, names: topics.map((topic) => topic.name) }, done),
          },
          `${command.label}\u00a0…`,
        ),
      ),
    h("button", { type: "button", onclick: () => selection.clear() }, "Select none"),
  );
}

function tasks({ tasks: found }) {
  return section(
    "Tasks",
    h(
      "ul",
      { class: "checks" },
      found.map((task) =>
        h(
          "li",
          null,
          `${task.name} `,
          state(task.state),
          task.errors.map((error) => h("p", { class: "help" }, `${error.code}: ${error.message}`)),
        ),
      ),
    ),
  );
}
