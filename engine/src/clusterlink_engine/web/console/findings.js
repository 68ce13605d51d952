/** Display what the engine has found out about a command: its consequences, and the readiness for a failover. */

import { call } from "./api.js";
import { h } from "./dom.js";
import { counted } from "./format.js";
import { caution, commandLine, icon, prose, state, toneOf } from "./parts.js";

/** Describe the consequences of a command. Severe ones stand out. */
export function consequences(found) {
  return found.map(({ text, severe }) =>
    h(
      "p",
      { class: `message ${severe ? "bad" : "warning"}` },
      icon(severe ? "bad" : "warning"),
      h("span", null, prose(text)),
    ),
  );
}

/** Describe the cost of a copy. A long one stands out. */
export function copyEstimate(found) {
  if (!found?.text) return null;
  return found.is_long ? caution(found.text) : h("p", null, found.text);
}

/** Ask for the cost of a copy, and describe it. A preview also works without it. */
export function estimateCopy(request, signal) {
  return call("LinkService/EstimateCopy", request, signal).then(copyEstimate, () => null);
}

/** Describe what a cutover means for producers and consumer groups. Further lines of a text are entries of a list. */
export function applications(found) {
  return found.map(({ code, text, severe }) => {
    const [first, ...entries] = text.split("\n");
    const isPlain = code === "LAST_WRITE" || (entries.length > 0 && !severe);
    const items = entries.map((entry) => h("li", null, entry.trim()));
    return [isPlain ? h("p", null, first) : caution(prose(first)), items.length > 0 && h("ul", null, items)];
  });
}

/** Describe the findings of a readiness check. Those that have passed are folded away. */
export function readinessFindings(findings) {
  const { passed = [], open = [] } = Object.groupBy(findings, ({ status }) =>
    toneOf(status) === "good" ? "passed" : "open",
  );
  return [
    h("ul", { class: "findings" }, open.map(finding)),
    passed.length > 0 &&
      h(
        "details",
        null,
        h("summary", null, `${counted(passed.length, "check")} passed`),
        h("ul", { class: "findings" }, passed.map(finding)),
      ),
  ];
}

function finding({ code, status, text, command }) {
  return h("li", { key: code }, state(status), h("div", null, h("p", null, prose(text)), commandLine(command)));
}
