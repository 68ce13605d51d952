/** Change of the moment at which the clients of a route learn of a record. */

import { call } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { typedDuration } from "./options.js";

const isSync = (values) => values.acknowledge === "SYNC";

const FIELDS = [
  {
    name: "acknowledge",
    label: "Acknowledge a record",
    kind: "choice",
    options: [
      ["ASYNC", "when the active cluster has it"],
      ["SYNC", "when the standby has it too (preview)"],
    ],
  },
  {
    name: "timeout",
    label: "Go on without the standby after",
    help: "A duration such as 10s. Without one, clients keep waiting.",
    path: "route.sync_timeout_ms",
    isShown: isSync,
  },
  { name: "allow_release", label: "Allow a release at the gateways", kind: "checkbox", isShown: isSync },
];

/** Ask for the mode of a route. `done` is called after the change. */
export function changeAcknowledge(route, done) {
  const request = (values) => ({
    route: {
      name: route.name,
      acknowledge: values.acknowledge,
      sync_timeout_ms: isSync(values) ? typedDuration(values.timeout) : 0,
      allow_release: isSync(values) && values.allow_release,
    },
    update_mask: "acknowledge,sync_timeout_ms,allow_release",
  });
  openDialog({
    title: `Acknowledgements of ${route.name}`,
    fields: FIELDS,
    values: {
      acknowledge: route.acknowledge,
      timeout: route.sync_timeout_ms ? `${route.sync_timeout_ms / 1000}s` : "",
      allow_release: route.allow_release,
    },
    preview: async (values, signal) => {
      await call("RouteService/UpdateRoute", { ...request(values), validate_only: true }, signal);
      const effect = isSync(values)
        ? "Each write takes a round trip longer. Clients wait while the engine or the standby is down."
        : "Clients do not wait for the standby. A disaster loses the records that it lacks.";
      return { body: h("p", null, effect), confirm: "Change the route", isFinal: true };
    },
    run: async (values) => {
      await call("RouteService/UpdateRoute", request(values));
      done();
      return `The route ${route.name} is changed.`;
    },
  });
}
