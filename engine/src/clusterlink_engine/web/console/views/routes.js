/** List of routes, for the overview and the page of a link. */

import { sideName } from "../cluster.js";
import { h } from "../dom.js";
import { ago, counted, number } from "../format.js";
import { section, state, to } from "../parts.js";
import { table } from "../table.js";
import { toneOfProblem } from "./problems.js";

/** Describe some routes of the status, those with problems first. Nothing if there are none. */
export function routeSection(routes, query) {
  if (!routes?.length) return null;
  return section(
    "Routes",
    table({
      id: "routes",
      label: "routes",
      rows: routes.toSorted((a, b) => Math.sign(b.problems.length) - Math.sign(a.problems.length)),
      query,
      key: (route) => route.name,
      columns: [
        { title: "Route", value: (route) => route.name, cell: (route) => to(["routes", route.name], route.name) },
        { title: "State", cell: routeState },
        { title: "Clients use", value: (route) => route.active, cell: (route) => sideName(route.active) },
        { title: "Address", value: (route) => route.advertise, cell: (route) => route.advertise },
        { title: "Gateways", cell: gatewayCount },
        { title: "Switchover", cell: lastSwitchover },
      ],
    }),
  );
}

/** Describe the state of a route's worst problem, or else its phase. */
export function routeState({ problems: [worst], phase }) {
  return worst ? state(worst.state, toneOfProblem(worst)) : state(phase, phase === "READY" ? "good" : "busy");
}

function gatewayCount({ gateways }) {
  const silent = gateways.filter((gateway) => gateway.is_silent).length;
  if (!silent) return gateways.length ? number(gateways.length) : "none";
  return h("span", { class: "alarming" }, `${number(silent)} of ${number(gateways.length)} silent`);
}

function lastSwitchover({ switchover }) {
  if (!switchover) return "none yet";
  const { result, ended_at: time, warnings } = switchover;
  if (result === "RUNNING") return `running, to ${sideName(switchover.to)}`;
  return [
    switchover.is_failover ? "failed over" : result === "COMPLETED" ? "completed" : "aborted",
    time && [" ", ago(time)],
    warnings.length > 0 && `, ${counted(warnings.length, "warning")}`,
  ];
}
