/** Page of a link: its state, commands, problems and readiness, and below them tabs with the details. */

import { call } from "../api.js";
import { CHANGES, allows, change } from "../commands/changes.js";
import { allowFailback, checkLink, deleteLink, pauseLink, resumeLink } from "../commands/link.js";
import { changeLink } from "../commands/link_form.js";
import { failOver } from "../commands/recovery.js";
import { restore } from "../commands/restore.js";
import { may, missingRole } from "../commands/roles.js";
import { createTopics } from "../commands/new_topics.js";
import { h } from "../dom.js";
import { readinessFindings } from "../findings.js";
import { ago, counted, number, shortLag, since, throughput } from "../format.js";
import { codeTag, plainName } from "../names.js";
import { buttonClass, errorText, facts, icon, managedBy, missing, problem, section, state, to } from "../parts.js";
import { open } from "../router.js";
import { Selection } from "../table.js";
import { tabs } from "../tabs.js";
import { copyProgress } from "./copy.js";
import { nextSteps, screensOf } from "./failover.js";
import { consumerGroups, groupsFeed } from "./groups.js";
import { charts, historyFeed } from "./history.js";
import { operationSection } from "./operations.js";
import { recordSetSection } from "./record_sets.js";
import { problemCards } from "./problems.js";
import { routeSection } from "./routes.js";
import { linkSettings } from "./settings.js";
import { topicList, topicsFeed } from "./topics.js";

/** The page of a link. */
export const link = {
  title: ([, name]) => `Link ${name}`,
  feeds: ([, name], changed) => ({
    link: { every: 3_000, read: (signal) => call("LinkService/GetLink", { name }, signal) },
    topics: topicsFeed(name),
    readiness: { every: 30_000, read: (signal) => call("LinkService/GetLinkReadiness", { link: name }, signal) },
    seen: {},
    history: historyFeed({ link: name }),
    groups: groupsFeed({ link: name }),
    selection: new Selection(changed),
  }),
  draw: (context) => {
    const { feeds, status } = context;
    if (!feeds.link.value) return missing(feeds.link);
    const { name } = feeds.link.value;
    const summary = status.value?.links.find((entry) => entry.name === name);
    const problems = status.value?.problems.filter((entry) => entry.link === name) ?? [];
    const routes = status.value?.routes.filter((entry) => entry.link === name);
    return [
      about(summary, problems, context),
      status.value && screensOf(status.value, name).map((screen) => nextSteps(screen, context)),
      operationSection(context, name),
      recordSetSection(context, name),
      readiness(summary, context),
      problemCards(problems, context, 1),
      summary?.copy_progress && section("Copy in progress", copyProgress(summary)),
      tabs(details(routes, context), context, feeds.seen),
    ];
  },
};

/** Return the tabs. */
function details(routes, context) {
  const { feeds, query, changed } = context;
  const found = feeds.link.value;
  const warning = [icon("warning"), h("span", { class: "unseen" }, " (has errors)")];
  return [
    { id: "topics", label: "Topics", keys: ["topics", "state"], draw: () => topicTable(context) },
    { id: "readiness", label: "Readiness", draw: () => checks(feeds) },
    { id: "charts", label: "Charts", keys: ["minutes"], draw: () => charts(feeds.history, query, changed) },
    {
      id: "groups",
      label: "Consumer groups",
      keys: ["groups"],
      draw: () => consumerGroups(feeds.groups, query, found.name),
    },
    routes?.length > 0 && { id: "routes", label: "Routes", keys: ["routes"], draw: () => routeSection(routes, query) },
    {
      id: "tasks",
      label: "Tasks",
      mark: found.tasks.some((task) => task.state === "IN_ERROR") && warning,
      draw: () => tasks(found),
    },
    { id: "settings", label: "Settings", draw: () => linkSettings(found) },
  ].filter(Boolean);
}

function about(summary, problems, { feeds, role, refresh }) {
  const found = feeds.link.value;
  const topics = feeds.topics.value?.mirror_topics ?? [];
  const button = (label, run, action) =>
    h("button", { type: "button", class: buttonClass(action), onclick: run }, label);
  const isAllowed = (action) => topics.some((topic) => allows(topic, action));
  const own = problems.find(({ kind, state: shown }) => kind === "link" && shown === summary?.shown_state);
  const failOverAll = () => failOver(found.name, refresh);
  const left = () => {
    refresh();
    open([]);
  };
  return [
    facts([
      ["State", summary && [state(summary.shown_state), " ", since(own ? own.since : found.state_since)]],
      ["Lag", shortLag(summary?.lag)],
      ["Throughput", summary?.lag && throughput(summary)],
      ["Remote cluster", found.remote_cluster.bootstrap_servers.join(", ")],
      managedBy(found),
    ]),
    h(
      "div",
      { class: "actions", key: "actions" },
      may(role, "operator") && [
        found.paused
          ? button("Resume\u00a0…", () => resumeLink(found, refresh))
          : button("Pause\u00a0…", () => pauseLink(found, refresh)),
        isAllowed("FAILOVER") &&
          button("Fail over all\u00a0…", failOverAll, "FAILOVER"),
        isAllowed("PROMOTE") &&
          button("Promote all\u00a0…", () => change("PROMOTE", { link: found.name, all: true }, refresh)),
        isAllowed("UNDO_FAILOVER") &&
          button("Undo the failover\u00a0…", () => restore({ link: found.name }, refresh, "UNDO_FAILOVER")),
        isAllowed("RESTORE") &&
          button("Restore all\u00a0…", () => restore({ link: found.name }, refresh), "RESTORE"),
      ],
      button("Check", () => checkLink(found.name)),
      may(role, "admin") && [
        button("Change\u00a0…", () => changeLink(found, refresh)),
        found.auto_create_mirror_topics?.enable &&
          button("Adopt topics\u00a0…", () => restore({ link: found.name }, refresh, "ADOPT")),
        found.mode === "DESTINATION" &&
          !found.topic_prefix &&
          button("Allow failback\u00a0…", () => allowFailback(found, refresh)),
        button("Delete\u00a0…", () => deleteLink(found, left), "DELETE"),
      ],
    ),
    missingRole(role) && h("p", { class: "quiet" }, missingRole(role)),
  ];
}

/** Describe whether the link could be failed over now. */
function readiness(summary, { feeds: { readiness: feed, link: own, seen }, path, query }) {
  // The check is rare because it asks both clusters, but it must not contradict the states on the same page.
  const states = summary && JSON.stringify([summary.shown_state, Object.entries(summary.mirror_topics).sort()]);
  if (seen.states && seen.states !== states) feed.refresh();
  seen.states = states;
  if (!own.value.mirror_topic_count) return null;
  const verdict = ({ status, findings, at_risk: lag, mirror_topic_count: topics, group_count: groups }) => {
    const count = findings.filter((finding) => finding.status !== "READY").length;
    const more = count > 0 && [" ", to(path, counted(count, "finding"), { ...query, tab: "readiness" })];
    return facts([
      ["Readiness", [h("strong", null, state(status)), more]],
      ["At risk", shortLag(lag)],
      ["Covers", `${counted(topics, "mirror topic")}, ${counted(groups, "group")}`],
      ["Checked", ago(new Date(feed.at).toISOString())],
    ]);
  };
  return h(
    "section",
    { class: "readiness", key: "readiness" },
    h("h2", null, "Could I fail over now?"),
    feed.value ? verdict(feed.value) : missing(feed),
  );
}

/** Describe the findings behind the readiness. */
function checks({ readiness: feed, link: own }) {
  if (!own.value.mirror_topic_count) return h("p", { class: "quiet" }, "The link has no mirror topics to fail over.");
  return section(
    "Checks for a failover",
    feed.value ? h("div", { class: "readiness" }, readinessFindings(feed.value.findings)) : missing(feed),
  );
}

function topicTable({ feeds, query, role, refresh }) {
  if (!feeds.topics.value) return section("Mirror topics", missing(feeds.topics));
  const all = feeds.topics.value.mirror_topics;
  const onclick = () => createTopics(feeds.link.value, all, refresh);
  return section(
    "Mirror topics",
    feeds.topics.error && problem(feeds.topics.error.message),
    may(role, "admin") && h("button", { type: "button", class: "create", onclick }, "Create mirror topics\u00a0…"),
    topicList(all, query, {
      link: feeds.link.value,
      selection: may(role, "operator") ? feeds.selection : null,
      commands: (topics) => commands(topics, feeds, refresh),
    }),
  );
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
      .filter(([action]) => topics.some((topic) => allows(topic, action)))
      .map(([action, command]) =>
        h(
          "button",
          {
            type: "button",
            class: buttonClass(action),
            onclick: () => change(action, { link: name, names: topics.map((topic) => topic.name) }, done),
          },
          `${command.label}\u00a0…`,
        ),
      ),
    h("button", { type: "button", onclick: () => selection.clear() }, "Select none"),
  );
}

function tasks({ tasks: found }) {
  const row = ({ name, state: shown, errors }) =>
    h(
      "div",
      { key: name },
      h("dt", null, plainName(name), " ", codeTag(name)),
      h("dd", null, state(shown), errors.map(({ code, message }) => h("p", null, errorText(message, code)))),
    );
  return section("Tasks", h("dl", { class: "pairs" }, found.map(row)));
}
