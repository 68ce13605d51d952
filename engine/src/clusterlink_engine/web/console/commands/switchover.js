/** Commands for a route: start a switchover after its checks, cancel it, and fail over. */

import { call } from "../api.js";
import { sideName } from "../cluster.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { consequences } from "../findings.js";
import { shortDuration } from "../format.js";
import { caution, state } from "../parts.js";
import { typedDuration } from "./options.js";

const SERVICE = "RouteService";

const MAX_PAUSE = { name: "max_pause", label: "Limit of the write stall", path: "max_pause_ms" };

/** Return the side to which a switchover would move the clients of a route. */
export function otherSide({ active }) {
  return active === "LOCAL" ? "REMOTE" : "LOCAL";
}

/** Ask whether to move the clients of a route to the other cluster, after showing the findings of the checks. */
export function switchOver(route, done) {
  // The side is fixed here, so a switchover that another user starts meanwhile is not undone.
  const [{ name }, to] = [route, otherSide(route)];
  const silent = silentGateways(route);
  const request = (values) => ({
    name,
    to,
    max_pause_ms: typedDuration(values.max_pause),
    dead_gateways: deadGateways(silent, values),
  });
  let previewed = [];
  openDialog({
    title: `Switch ${name} over to ${sideName(to)}`,
    fields: [
      {
        ...MAX_PAUSE,
        help: `A duration such as 10s. The default of the route is ${shortDuration(route.max_pause_ms)}.`,
      },
      ...deadGatewayFields(silent),
    ],
    preview: async (values, signal) => {
      const wanted = request(values);
      const response = await call(`${SERVICE}/Switchover`, { ...wanted, validate_only: true }, signal);
      previewed = response.findings;
      return preview(response, wanted);
    },
    run: async (values) => {
      const accepted = [...new Set(previewed.map(({ code }) => code))];
      const response = await call(`${SERVICE}/Switchover`, { ...request(values), accepted_codes: accepted });
      done();
      if (!response.is_started) return h("div", null, refusal(response, to));
      const started = `The switchover of ${name} has started.`;
      const unseen = response.findings.filter(({ message }) => !previewed.some((one) => one.message === message));
      return unseen.length ? h("div", null, h("p", null, `${started} The last checks found:`), found(unseen)) : started;
    },
  });
}

/** Ask whether to move the clients of a route off the remote cluster, after showing what that loses. */
export function failOverRoute(route, done) {
  const [{ name }, silent] = [route, silentGateways(route)];
  const request = (values) => ({ name, dead_gateways: deadGateways(silent, values) });
  openDialog({
    title: `Fail ${name} over to ${sideName("LOCAL")}`,
    fields: deadGatewayFields(silent),
    preview: async (values, signal) => {
      const wanted = { ...request(values), validate_only: true };
      const { expected_loss: loss, source_text: alive } = await call(`${SERVICE}/FailoverRoute`, wanted, signal);
      if (!loss) return { body: h("p", null, `The route is on ${sideName("LOCAL")}, or on its way there.`) };
      const effect = `The clients move while they run, and ${sideName("REMOTE")} is given up. This cannot be undone.`;
      const body = [alive && caution(alive), h("p", null, effect), caution(loss.summary)];
      return { body, confirm: "Fail over", isDangerous: true };
    },
    run: async (values) => {
      await call(`${SERVICE}/FailoverRoute`, request(values));
      done();
      return `The failover of ${name} has started.`;
    },
  });
}

function silentGateways({ gateways }) {
  return gateways.filter((gateway) => gateway.is_silent).map((gateway) => gateway.name);
}

function deadGatewayFields(silent) {
  return silent.map((gateway, index) => ({
    name: `dead-${index}`,
    label: `Remove the silent gateway ${gateway}`,
    kind: "checkbox",
    help: "Only if its process has certainly ended. A running one would keep its clients on the old cluster.",
  }));
}

function deadGateways(silent, values) {
  return silent.filter((_, index) => values[`dead-${index}`]);
}

/** Ask whether to abort the running switchover of a route. */
export function cancelSwitchover({ name }, done) {
  openDialog({
    title: `Cancel the switchover of ${name}`,
    preview: async (_, signal) => {
      const { active, phase, switchover } = await call(`${SERVICE}/GetRoute`, { name }, signal);
      if (switchover?.can_cancel) {
        const effect = `The clients stay on ${sideName(active)}, which gets the writes that are held.`;
        return { body: h("p", null, effect), confirm: "Abort" };
      }
      const why = { READY: "No switchover is running.", ROLLING_BACK: "The switchover is being aborted already." };
      const passed = "The switchover has passed its point of no return. Wait for its end, and then switch back.";
      return { body: h("p", null, why[phase] ?? passed) };
    },
    run: async () => {
      const { active } = await call(`${SERVICE}/CancelSwitchover`, { name });
      done();
      return `The route ${name} stays on ${sideName(active)}.`;
    },
  });
}

function preview(response, { to, max_pause_ms: limit }) {
  const { route, findings } = response;
  if (route.phase !== "READY" || route.active === to || findings.some(({ refuses }) => refuses)) {
    return { body: refusal(response, to) };
  }
  const isRisky = findings.length > 0;
  const shownLimit = limit === typedDuration() ? shortDuration(route.max_pause_ms) : limit;
  return {
    body: [
      h("p", null, `The clients move to ${sideName(to)} while they run, and the mirror topics are reversed.`),
      h(
        "p",
        null,
        `Producers wait meanwhile. If the write stall reaches ${shownLimit} `,
        "before the point of no return, the switchover is aborted.",
      ),
      h("h3", null, isRisky ? "The checks found risks" : state("All checks passed", "good")),
      found(findings),
    ],
    confirm: isRisky ? "Accept the risks and switch over" : "Switch over",
    isDangerous: isRisky,
  };
}

/** Describe why no switchover starts. */
function refusal({ route, findings }, to) {
  if (findings.length) return [h("h3", null, "The checks refuse the switchover"), found(findings)];
  if (route.phase !== "READY") return caution("A switchover is running already.");
  return h("p", null, `The route is on ${sideName(to)} already.`);
}

function found(findings) {
  return consequences(findings.map(({ message, refuses }) => ({ text: message, severe: refuses })));
}
