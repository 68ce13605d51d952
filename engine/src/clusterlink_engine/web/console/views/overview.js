/** First page: what is wrong, how much data is at risk, and what to do. */

import { may, missingRole } from "../commands/roles.js";
import { createLink } from "../commands/link_form.js";
import { h } from "../dom.js";
import { counted, number, totalLag } from "../format.js";
import { icon, missing, section, to } from "../parts.js";
import { open } from "../router.js";
import { copyProgress } from "./copy.js";
import { eventsFeed, recentEvents } from "./events.js";
import { nextSteps, screensOf } from "./failover.js";
import { charts, historyFeed } from "./history.js";
import { operationSection } from "./operations.js";
import { recordSetSection } from "./record_sets.js";
import { problemList } from "./problems.js";
import { routeSection } from "./routes.js";
import { byState, topology } from "./topology.js";

const EVENTS = 8;

/** The overview. */
export const overview = {
  title: () => "Overview",
  hasOwnTitle: true,
  feeds: () => ({ history: historyFeed({}), events: eventsFeed({}, EVENTS) }),
  draw: (context) => {
    const { status, feeds, changed, query, role } = context;
    if (!status.value) return status.error ? null : missing(status);
    const { links, problems, routes } = status.value;
    const screens = screensOf(status.value);
    const verdict = problems.length ? problemList(context) : !screens.length && healthy(status.value);
    const steps = screens.map((screen) => nextSteps(screen, context));
    // A link that still waits for a decision is more urgent than one that has its next step.
    const hasScreen = (name) => screens.some(({ link }) => link === name);
    const isSettled = problems.every(({ link, code }) => hasScreen(link) && code !== "SOURCE_DOWN");
    return [
      isSettled && steps,
      verdict,
      !isSettled && steps,
      operationSection(context),
      copySection(links),
      linkSection(context),
      routeSection(routes, query),
      recordSetSection(context),
      charts(feeds.history, query, changed),
      section("Latest events", recentEvents(feeds.events, EVENTS), h("p", null, to(["events"], "All events"))),
      missingRole(role) && h("p", { class: "quiet" }, missingRole(role)),
    ];
  },
};

/** Describe a healthy state in one sentence. */
function healthy({ links, routes }) {
  const lag = totalLag(links.map((link) => link.lag));
  const andRoutes = routes.length ? `, ${counted(routes.length, "route")}` : "";
  const lagUnit = lag.records === 1 ? "record of lag" : "records of lag";
  const counts = {};
  for (const [name, count] of links.flatMap((link) => Object.entries(link.mirror_topics))) {
    counts[name] = (counts[name] ?? 0) + count;
  }
  const idle = links.filter((link) => link.idle_reason);
  const unready = links.filter((link) => link.not_ready_reason && !link.idle_reason);
  const tone = unready.length ? "warning" : idle.length ? "neutral" : "good";
  return h(
    "div",
    { class: `verdict ${tone}`, key: "verdict" },
    icon(tone),
    h(
      "div",
      { class: "head" },
      h("p", { class: "title", role: "status" }, unready.length ? "Not ready for a failover" : "No problems"),
      h("p", null, `${counted(links.length, "link")}${andRoutes}. Mirror topics: ${byState(counts)}.`),
      idle.map(({ name, idle_reason: reason }) => h("p", null, `The link ${name} protects nothing: ${reason}.`)),
      links.flatMap(({ name, without_effect: texts }) => texts.map((text) => h("p", null, `${name}: ${text}`))),
      unready.map(({ name, not_ready_reason: reason }) => h("p", null, to(["links", name], name), `: ${reason}`)),
    ),
    lag.as_of &&
      h("div", { class: "risk" }, h("p", { class: "title" }, number(lag.records)), h("p", null, lagUnit)),
  );
}

function copySection(links) {
  const copying = links.filter((link) => link.copy_progress);
  const entry = (link) => copyProgress(link, [to(["links", link.name], link.name), ", "]);
  return copying.length > 0 && section("Copies in progress", copying.map(entry));
}

function linkSection({ status, role, refresh }) {
  return section(
    "Links",
    status.value.links.length
      ? topology(status.value)
      : h("p", null, "There is no link yet. A link connects this cluster to the one whose topics you want to copy."),
    may(role, "admin") && h("div", { class: "actions" }, newLink(refresh)),
  );
}

function newLink(refresh) {
  const created = (link) => {
    refresh();
    open(["links", link.name]);
  };
  return h("button", { type: "button", onclick: () => createLink(created) }, "Create a link\u00a0…");
}
