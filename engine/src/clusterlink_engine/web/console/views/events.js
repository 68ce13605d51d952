/** Page with events: commands with their callers, changes of state, failures and losses of data. */

import { call } from "../api.js";
import { h } from "../dom.js";
import { ago, counted, timeOfDay } from "../format.js";
import { codeTag, plainName } from "../names.js";
import { announce, icon, missing, prose, state, to, toTopic } from "../parts.js";
import { table } from "../table.js";

const PAGE = 200;
const WAIT_MS = 20_000;
const TONES = { COMMAND: "neutral", STATE: "busy", FAILURE: "warning", DATA_LOSS: "bad" };
const KINDS = { COMMAND: "command", STATE: "state", FAILURE: "failure", DATA_LOSS: "data loss" };

/**
 * Return a feed with the newest events first, which gets new events at once.
 *
 * Its value has the `events`, and `more`, which reads earlier ones, or null if there are none.
 */
export function eventsFeed(request, limit) {
  const wanted = { without_checks: true, ...request, limit };
  const read = (choice, signal) => call("EngineService/ListEvents", { ...wanted, ...choice }, signal);
  const known = { events: [], more: null };
  let position = "";
  const remember = (earlier) => {
    known.more =
      earlier &&
      (async () => {
        const found = await read({ before: earlier });
        known.events.push(...found.events.reverse());
        remember(found.earlier);
      });
  };
  return {
    every: 0,
    read: async (signal) => {
      const found = await read(position ? { position, wait_ms: WAIT_MS } : {}, signal);
      if (!position) remember(found.earlier);
      position = found.position;
      known.events.unshift(...found.events.reverse());
      return known;
    },
  };
}

/** Describe a short list of events. */
export function recentEvents(feed, most) {
  if (!feed.value) return missing(feed);
  const { events } = feed.value;
  if (!events.length) return h("p", { class: "quiet" }, "Nothing has happened yet.");
  return h(
    "ul",
    { class: "events" },
    events
      .slice(0, most)
      .map((event) => h("li", null, icon(TONES[event.kind] ?? "neutral"), text(event), ago(event.time))),
  );
}

function text(event) {
  const subject = subjectOf(event);
  return h("span", { class: "text" }, subject, subject && ": ", prose(said(event)));
}

/** Describe what an event is about. */
function subjectOf(event) {
  if (["CheckNewLink", "EstimateNewLink"].includes(event.method)) return event.link; // It has no page.
  if (event.mirror_topic) return toTopic(event.link, event.mirror_topic);
  const count = event.mirror_topic_count ? counted(event.mirror_topic_count, "mirror topic") : "";
  return event.link ? [to(["links", event.link], event.link), count && ` (${count})`] : count;
}

function said(event) {
  const parts = [event.message || [event.method, event.state].filter(Boolean).join(" ")];
  if (event.records_lost) parts.push(`${counted(event.records_lost, "record")} lost.`);
  if (event.caller) parts.push(`By ${event.caller}${event.client ? ` (${event.client})` : ""}.`);
  return parts.join(" ");
}

/** Page with all events. */
export const events = {
  title: () => "Events",
  feeds: ([, all]) => ({ events: eventsFeed({ without_checks: !all }, PAGE) }),
  draw: ({ feeds, path: [, all], query, changed }) => {
    if (!feeds.events.value) return missing(feeds.events);
    const { events: found, more } = feeds.events.value;
    const earlier = async () => {
      try {
        await more();
      } catch (error) {
        announce(error.message);
      }
      changed();
    };
    return [
      h(
        "p",
        { class: "aside" },
        to(all ? ["events"] : ["events", "all"], `${all ? "Hide" : "Show"} connection tests and dry runs`, query),
      ),
      list(found, query),
      more && h("p", null, h("button", { type: "button", onclick: earlier }, "Load earlier events")),
    ];
  },
};

function list(found, query) {
  return table({
    id: "events",
    label: "events",
    rows: found,
    query,
    key: identify,
    text: (event) =>
      [event.link, event.mirror_topic, ...event.mirror_topics, event.state, KINDS[event.kind], said(event)].join(" "),
    columns: [
      {
        title: "Time",
        value: (event) => event.time,
        cell: (event) => h("time", { datetime: event.time }, timeOfDay(event.time)),
      },
      {
        title: "Kind",
        value: (event) => event.kind,
        cell: (event) =>
          h("span", { class: "state" }, icon(TONES[event.kind] ?? "neutral"), KINDS[event.kind] ?? event.kind),
      },
      {
        title: "Subject",
        value: (event) => event.mirror_topic || event.link,
        cell: (event) => subjectOf(event) || "engine",
      },
      { title: "State", value: (event) => event.state, cell: stateOf },
      { title: "What happened", cell: (event) => prose(said(event)) },
    ],
  });
}

function stateOf({ state: code, kind }) {
  const isError = code.endsWith("_ERROR") || (kind === "FAILURE" && code.includes("_"));
  return isError ? [plainName(code), " ", codeTag(code)] : state(code);
}

const identities = new WeakMap();
let count = 0;

/** Return a key for the row of an event, because events have no identity of their own. */
function identify(event) {
  if (!identities.has(event)) identities.set(event, String((count += 1)));
  return identities.get(event);
}
