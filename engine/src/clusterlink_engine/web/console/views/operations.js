/** Operations that have not ended. */

import { cancelOperation, progress, sentences } from "../commands/operation.js";
import { may } from "../commands/roles.js";
import { h } from "../dom.js";
import { since } from "../format.js";
import { section, state } from "../parts.js";

/** Describe the operations of the status, or those of one link. Nothing if there are none. */
export function operationSection({ status, role, refresh }, link = undefined) {
  const shown = (status.value?.operations ?? []).filter((one) => !link || one.link === link);
  const entry = (one) =>
    h(
      "div",
      { key: one.id, class: "operation" },
      h("h3", null, one.title),
      h("p", null, state(one.state, one.state === "WAITING" ? "warning" : "neutral"), " ", since(one.started_at)),
      sentences([progress(one)]),
      one.state === "WAITING" && h("p", null, "To go on, repeat its command."),
      one.can_cancel &&
        may(role, "operator") &&
        h("p", null, h("button", { type: "button", onclick: () => cancelOperation(one, refresh) }, "Cancel\u00a0…")),
    );
  return shown.length > 0 && section("Operations", shown.map(entry));
}
