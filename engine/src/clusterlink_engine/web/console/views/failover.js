/** Where a link stands in a disaster or a drill, or with lost records: the same screen as `clusterlink status`. */

import { failBack, failOver } from "../commands/recovery.js";
import { replay } from "../commands/replay.js";
import { restore } from "../commands/restore.js";
import { may } from "../commands/roles.js";
import { h } from "../dom.js";
import { SOURCE_IS_MIRROR } from "../format.js";
import { commandLine, prose, to } from "../parts.js";

const STEPS = ["NOW", "NEXT", "THEN"];

/** Return the screens of the status, or that of one link. An outage is left to the card of its problem. */
export function screensOf({ screens, links }, link = undefined) {
  const isInDrill = (name) => links.some((entry) => entry.name === name && entry.recovery?.stage === "DRILL");
  return screens.filter((one) => (!link || one.link === link) && (one.kind !== "SOURCE_DOWN" || isInDrill(one.link)));
}

/** Describe the state, the number and the next step of a link. */
export function nextSteps(screen, context) {
  const { link: name, headline, rows } = screen;
  const link = context.status.value.links.find((entry) => entry.name === name);
  const row = ({ label, text, command }) =>
    h(
      "div",
      { class: STEPS.includes(label) ? "step" : null },
      h("dt", null, label),
      h(
        "dd",
        null,
        text && text.split("\n").map((line) => h("p", null, prose(line))),
        commandLine(command),
        link && button(command, name, context),
      ),
    );
  const terraform = link?.recovery?.terraform ?? [];
  return h(
    "section",
    { class: "next-steps", key: `next steps ${name}` },
    h("h2", null, link ? to(["links", name], name) : name, headline.slice(name.length)),
    h("dl", null, rows.map(row)),
    // The command line says where to start the applications when it fails over. Here no other place does.
    ["FAILED_OVER", "DRILL"].includes(screen.kind) && link?.recovery && h("p", null, prose(link.recovery.text)),
    link?.failover?.source_is_mirror && h("p", null, SOURCE_IS_MIRROR),
    terraform.length > 0 &&
      h(
        "details",
        null,
        h("summary", null, "What to change in Terraform"),
        h("ul", null, terraform.map((line) => h("li", null, line))),
      ),
  );
}

/** Describe the button that does the same as a command, if there is one. */
function button(command, link, { status, role, refresh }) {
  const buttons = {
    [`clusterlink failback ${link}`]: ["Fail back", () => failBack(link, refresh)],
    [`clusterlink failover ${link}`]: ["Fail over", () => failOver(link, refresh)],
    [`clusterlink failover ${link} --undo`]: ["End the drill", () => restore({ link }, refresh, "UNDO_FAILOVER")],
    [`clusterlink replay ${link}`]: ["Replay", () => replay({ link }, refresh)],
  };
  const [label, onclick] = buttons[command] ?? [];
  const isDown = status.value.links.some(({ name, state }) => name === link && state === "UNAVAILABLE");
  const isPossible = label && may(role, "operator") && (!isDown || label === "Fail over");
  return isPossible && h("p", null, h("button", { type: "button", onclick }, `${label}\u00a0…`));
}
