/**
 * Picture of the links: remote clusters on the left, the local cluster on the right, and an arrow for each link.
 *
 * It is a list with one entry for each link, so screen readers and the browser's search work, and names can wrap.
 */

import { clusterName, givenName, hue } from "../cluster.js";
import { h } from "../dom.js";
import { counted, isOld, number, shortLag, throughput, timeOfDay } from "../format.js";
import { state, to, toneOf } from "../parts.js";

/** Describe the picture. Links with missing records are first, then those with problems. */
export function topology({ links, problems, engine }) {
  const troubled = new Set(problems.filter(({ kind }) => kind !== "route").map(({ link }) => link));
  // The lag of a healthy link changes all the time, and must not move its row.
  const missing = (link) => (troubled.has(link.name) ? (link.lag?.records ?? 0) : 0);
  const sorted = links.toSorted((a, b) => missing(b) - missing(a) || troubled.has(b.name) - troubled.has(a.name));
  return h(
    "div",
    { class: `topology ${hue()}` },
    h(
      "ul",
      { "aria-label": "Links" },
      sorted.map((link) => row(link, missing(link) > 0)),
    ),
    h(
      "div",
      { class: "node local" },
      h("p", { class: "help" }, "This cluster"),
      h("p", { class: givenName() ? "name" : "name id", title: clusterName() }, clusterName()),
      servers(engine.local_bootstrap_servers),
    ),
  );
}

/** Return numbers of mirror topics by state as a text, such as "4 ACTIVE, 1 FAILED". */
export function byState(counts) {
  const entries = Object.entries(counts).filter(([, count]) => count > 0);
  if (!entries.length) return "none";
  return entries
    .sort()
    .map(([name, count]) => `${number(count)} ${name.replaceAll("_", " ")}`)
    .join(", ");
}

function row(link, isMissing) {
  const { REMOTE_TO_LOCAL: inbound = 0, LOCAL_TO_REMOTE: outbound = 0 } = link.directions;
  const ways = [
    inbound > 0 && `${counted(inbound, "topic")} to this cluster`,
    outbound > 0 && `${counted(outbound, "topic")} to the remote cluster`,
  ].filter(Boolean);
  const arrow = ["arrow", toneOf(link.shown_state), inbound > 0 && "in", outbound > 0 && "out"].filter(Boolean);
  return h(
    "li",
    { key: link.name },
    h("div", { class: "node remote" }, h("p", { class: "help" }, "Remote cluster"), servers(link.bootstrap_servers)),
    h(
      "div",
      { class: "wire" },
      h(
        "p",
        null,
        h("span", null, h("strong", null, to(["links", link.name], link.name)), " ", state(link.shown_state)),
        h("span", { class: isMissing ? "alarming" : null }, lag(link, isMissing)),
      ),
      h("div", { class: arrow.join(" "), role: "img", "aria-label": `Copies ${ways.join(" and ") || "no topics"}` }),
      h(
        "p",
        { class: "help" },
        topics(link.mirror_topics),
        h("span", null, ways.length > 0 && throughput(link)),
      ),
      link.not_ready_reason && h("p", { class: "alarming", title: link.not_ready_reason }, "Not ready for a failover"),
    ),
  );
}

function lag({ lag: found, failover }, isMissing) {
  if (!found) return failover && `Failed over at ${timeOfDay(failover.time)}`;
  if (!isMissing) return `Lag ${shortLag(found)}`;
  return `${counted(found.records, "record")} missing${isOld(found) ? ` as of ${timeOfDay(found.as_of)}` : ""}`;
}

/** Describe the number of mirror topics, and the states that are worth a look. */
function topics(counts) {
  const total = counted(
    Object.values(counts).reduce((sum, count) => sum + count, 0),
    "mirror topic",
  );
  const others = Object.entries(counts).filter(([name]) => toneOf(name) !== "good");
  const isBroken = others.some(([name]) => toneOf(name) === "bad");
  const states = h("span", { class: isBroken ? "alarming" : null }, byState(Object.fromEntries(others)));
  return h("span", null, total, others.length > 0 && [", ", states]);
}

function servers(all) {
  return h("p", { class: "servers", title: all.join(", ") }, all.length > 1 ? `${all[0]} +${all.length - 1}` : all[0]);
}
