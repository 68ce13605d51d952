/** Records that were set aside. */

import { downloadSet, dropSet } from "../commands/record_sets.js";
import { replay } from "../commands/replay.js";
import { may } from "../commands/roles.js";
import { h } from "../dom.js";
import { byteSize, counted, number } from "../format.js";
import { commandLine, section } from "../parts.js";
import { table } from "../table.js";

const CAUSES = {
  RESTORE: "Former source",
  UNDO: "Undo",
  REBUILD: "Rebuild",
  DELETE: "Deletion",
  TRIM: "Trim",
  OLDER: "Older than its source",
  DIVERGED: "Diverged range",
  FAILURE: "Failed mirror",
};

/** Describe the sets of the status, or those of one link. Nothing if there are none. */
export function recordSetSection({ status, role, refresh, query }, link = undefined) {
  const all = status.value?.record_sets ?? [];
  const rows = all.filter((one) => !link || one.link === link);
  if (!rows.length) return null;
  const button = (label, onclick) => h("button", { type: "button", onclick }, `${label}\u00a0…`);
  const commands = (one) => [
    isReplayable(one) && [button("Replay", () => replay(one, refresh)), " "],
    may(role, "admin") &&
      [one.records > 0 && button("Download", () => downloadSet(one)), " ", button("Drop", () => dropSet(one, refresh))],
  ];
  const columns = [
    { title: "Mirror topic", cell: (one) => one.mirror_topic },
    !link && { title: "Link", cell: (one) => one.link },
    { title: "From", cell: (one) => `${one.cluster} cluster` },
    { title: "Cause", cell: (one) => `${CAUSES[one.cause] ?? one.cause}${one.is_complete ? "" : " (incomplete)"}` },
    { title: "Records", numeric: true, cell: (one) => number(one.records) },
    { title: "Size", numeric: true, cell: (one) => byteSize(one.bytes) },
    { title: "Status", cell: (one) => one.parts.map(describePart) },
    may(role, "operator") && { title: "Commands", cell: commands },
  ].filter(Boolean);
  const more = status.value.record_set_count - all.length;
  return section(
    "Set aside",
    h("p", null, "These records were taken out of their topics, and may have no other copy."),
    table({ id: "sets", label: "sets", rows, columns, key: (one) => one.id, text: (one) => one.mirror_topic, query }),
    more > 0 && [h("p", null, `There are ${counted(more, "more set")}:`), commandLine("clusterlink set-aside list")],
  );
}

function isReplayable({ has_lost_records: isLost, replay_obstacle: obstacle }) {
  return isLost && !obstacle;
}

function describePart({ status, records, reason }) {
  return h("p", null, `${number(records)} ${status.toLowerCase()}${reason ? `: ${reason}` : ""}`);
}
