/** Page of a route: where its clients are, its switchover, its gateways, its clients and its topics. */

import { call, now } from "../api.js";
import { clusterName, sideName } from "../cluster.js";
import { changeAcknowledge } from "../commands/acknowledge.js";
import { may, missingRole } from "../commands/roles.js";
import { cancelSwitchover, failOverRoute, otherSide, switchOver } from "../commands/switchover.js";
import { h } from "../dom.js";
import { ago, counted, number, shortDuration, timeOfDay } from "../format.js";
import {
  buttonClass,
  caution,
  commandLine,
  facts,
  managedBy,
  missing,
  problem,
  section,
  state,
  to,
  toTopic,
} from "../parts.js";
import { table } from "../table.js";
import { problemCards } from "./problems.js";
import { routeState } from "./routes.js";
import { latestSwitchover } from "./switchover.js";

// The description of the switchover says all that these problems say.
const IN_SWITCHOVER = ["WRITES_HELD", "SWITCHOVER_WARNINGS"];

// Names in one cell.
const NAMED = 5;

/** The page of a route. */
export const route = {
  title: ([, name]) => `Route ${name}`,
  feeds: ([, name]) => ({
    route: { every: 500, read: (signal) => call("RouteService/GetRoute", { name }, signal) },
    clients: { every: 15_000, read: (signal, before) => readClients(name, signal, before) },
    seen: {},
  }),
  draw: (context) => {
    const { feeds, query, role, status } = context;
    if (!feeds.route.value) return missing(feeds.route);
    const found = feeds.route.value;
    const link = status.value?.links.find(({ name }) => name === found.link);
    const ofLink = status.value?.problems.filter(({ kind, name }) => kind === "link" && name === found.link) ?? [];
    const cards = problemCards(
      [...found.problems.filter(({ code }) => !IN_SWITCHOVER.includes(code)), ...ofLink],
      context,
    );
    const controls = [commands(found, context), role === "viewer" && h("p", { class: "quiet" }, missingRole(role))];
    return [
      about(found, link),
      found.phase === "READY" ? [controls, cards, latestSwitchover(found)] : [cards, latestSwitchover(found, controls)],
      gateways(found, query),
      clients(found, context),
      topics(found, query),
      h("p", { class: "more" }, to(["events"], "Events of this route", { "events.filter": `Route "${found.name}"` })),
    ];
  },
};

/** Read the clients. That needs the active cluster, whose outage must not make the whole page look stale. */
async function readClients(name, signal, before) {
  try {
    return { ...(await call("RouteService/ListRouteClients", { name }, signal)), at: now() };
  } catch (error) {
    if (signal.aborted || ["UNAUTHENTICATED", "UNREACHABLE"].includes(error.code)) throw error;
    return { ...before, error };
  }
}

function about(found, link) {
  const cluster = found.active === "LOCAL" ? clusterName() : link?.bootstrap_servers.join(", ");
  return facts([
    ["State", routeState(found)],
    ["Clients use", [h("strong", null, sideName(found.active)), h("p", { class: "help" }, cluster)]],
    ["Address", found.advertise],
    ["Link", to(["links", found.link], found.link)],
    ["Default limit of the write stall", shortDuration(found.max_pause_ms)],
    ["Protection", protection(found.protection)],
    managedBy(found),
  ]);
}

function protection({ state: name, reason, unprotected } = {}) {
  const texts = new Set([reason, ...(unprotected ?? [])].filter(Boolean));
  return name && [state(name), [...texts].map((text) => h("p", { class: "help" }, text))];
}

function commands(found, { role, refresh }) {
  if (!may(role, "operator")) return null;
  const button = (label, open, action) =>
    h("button", { type: "button", class: buttonClass(action), onclick: () => open(found, refresh) }, `${label}\u00a0…`);
  return h(
    "div",
    { class: "actions" },
    found.phase === "READY" && button(`Switch over to ${sideName(otherSide(found))}`, switchOver),
    found.active === "REMOTE" &&
      ["READY", "ROLLING_BACK"].includes(found.phase) &&
      button("Fail over", failOverRoute, "FAILOVER"),
    may(role, "admin") && found.phase === "READY" && button("Acknowledgements", changeAcknowledge),
    found.switchover?.can_cancel && button("Cancel the switchover", cancelSwitchover),
  );
}

function gateways({ name, gateways: found, broker_ports: ports }, query) {
  const byPort = Object.entries(ports).sort(([, a], [, b]) => a - b);
  return section(
    "Gateways",
    found.length
      ? table({
          id: "gateways",
          label: "gateways",
          rows: found.toSorted((a, b) => b.is_silent - a.is_silent),
          query,
          key: (gateway) => gateway.name,
          columns: [
            { title: "Gateway", value: (gateway) => gateway.name, cell: (gateway) => gateway.name },
            { title: "State", cell: gatewayState },
            {
              title: "Connections",
              value: (gateway) => gateway.connections,
              first: "high",
              numeric: true,
              cell: (gateway) => number(gateway.is_silent ? -1 : gateway.connections),
            },
          ],
        })
      : [
          h("p", null, "No gateway serves this route. Start one where its address leads:"),
          commandLine(`clusterlink gateway serve --route=${name} --listen HOST:PORT`),
        ],
    byPort.length > 0 &&
      h(
        "details",
        null,
        h("summary", null, "Ports of the brokers"),
        h("p", null, byPort.map(([broker, port]) => `${port} (broker ${broker})`).join(", ")),
      ),
  );
}

function gatewayState({ is_silent: isSilent, heard_at: time }) {
  if (!isSilent) return state("REPORTING", "good");
  return h("span", { class: "alarming" }, state("SILENT"), time && [", last heard ", ago(time)]);
}

function clients(found, { feeds: { clients: feed, seen }, query }) {
  // The list is read rarely because that asks the cluster, but it must not contradict the rest of the page.
  const situation = JSON.stringify([found.phase === "READY", found.gateways.map(({ name }) => name)]);
  if (seen.situation && seen.situation !== situation && found.phase === "READY") feed.refresh();
  seen.situation = situation;
  if (!feed.value) return section("Clients", missing(feed));
  const { clients: all, at, error } = feed.value;
  if (!all) return section("Clients", problem(error.message));
  const bypassing = all.filter((client) => !client.gateway).length;
  const silent = new Set(found.gateways.filter((gateway) => gateway.is_silent).map(({ name }) => name));
  const place = ({ gateway }) => {
    if (!gateway) return h("strong", null, state("BYPASSED", "warning"));
    return [gateway, silent.has(gateway) && h("span", { class: "alarming" }, " (silent)")];
  };
  const identity = (client) => [client.gateway, client.client_id, client.host, client.software].join("\n");
  return section(
    "Clients",
    error && problem(`${error.message} This list is from ${timeOfDay(at)}.`),
    bypassing > 0 &&
      caution(
        `${counted(bypassing, "client")} ${bypassing === 1 ? "bypasses" : "bypass"} the gateways, so a switchover is ` +
          `refused. Give such clients the address ${found.advertise}, or stop them.` +
          (silent.size ? " Clients of a silent gateway can look the same." : ""),
      ),
    all.length
      ? table({
          id: "clients",
          label: "clients",
          // Clients past the gateways can have the same identity.
          rows: all
            .toSorted((a, b) => compare(identity(a), identity(b)))
            .map((client, index) => ({ ...client, index })),
          query,
          key: ({ index }) => String(index),
          text: (client) => [client.gateway || "bypassed", ...Object.values(client).filter(isText)].join(" "),
          columns: [
            { title: "Client", value: (client) => client.client_id, cell: nameOf },
            { title: "Gateway", value: (client) => client.gateway, cell: place },
            { title: "Host", value: (client) => client.host, cell: (client) => client.host },
            { title: "Uses", cell: usage },
          ],
        })
      : h("p", null, "No client uses the gateways, and none is known to bypass them."),
    h(
      "p",
      { class: "help" },
      ["Checked ", ago(new Date(at).toISOString()), ". "],
      "Past the gateways, brokers reveal only group members and idempotent or transactional producers.",
    ),
  );
}

function compare(a, b) {
  return (a > b) - (a < b);
}

function isText(value) {
  return typeof value === "string" || Array.isArray(value);
}

function nameOf({ client_id: id, software }) {
  return [id || "unknown", software && h("div", { class: "help" }, software)];
}

function usage(client) {
  const lists = [
    ["writes", client.written_topics],
    ["reads", client.read_topics],
    ["group", client.groups],
    ["transactional id", client.transactional_ids],
    ["producer id", client.producer_ids],
    ["login", client.mechanism ? [`${client.user || "unknown"} (${client.mechanism})`] : []],
  ];
  const some = (names) =>
    names.slice(0, NAMED).join(", ") + (names.length > NAMED ? ` and ${number(names.length - NAMED)} more` : "");
  return [
    lists.map(
      ([word, names]) => names.length > 0 && h("div", null, h("span", { class: "quiet" }, word), ` ${some(names)}`),
    ),
    client.uses_acks_zero && h("div", null, state("acks=0", "warning")),
    client.lacks_idempotence && h("div", null, state("no idempotence", "warning")),
  ];
}

function topics({ link, topics: names }, query) {
  if (!names.length) {
    return section(
      "Topics",
      h("p", null, "All mirror topics of the link ", to(["links", link], link), " move together."),
    );
  }
  return section(
    "Topics",
    table({
      id: "topics",
      label: "mirror topics",
      rows: names,
      query,
      key: (name) => name,
      columns: [
        { title: "Mirror topics that move together", value: (name) => name, cell: (name) => toTopic(link, name) },
      ],
    }),
  );
}
