/** Progress of a first copy, or of another backlog. */

import { h } from "../dom.js";

/** Describe the `copy_progress` of a link as a bar, below the engine's sentences with the time left. */
export function copyProgress({ name, copy_progress: copy }, prefix = null) {
  // The bar shows the same share as the sentences: fillers come before records.
  const [done, left] = copy.fillers_left
    ? [copy.fillers_written, copy.fillers_left]
    : [copy.offsets_copied, copy.offsets_left];
  const isUnknown = copy.seconds_left === undefined && !copy.is_falling_behind;
  return h(
    "div",
    { class: "copy", key: `copy ${name}` },
    h("p", null, prefix, copy.text, isUnknown && " The time left is unknown."),
    h("progress", { "aria-label": `Copy of ${name}`, value: left ? done / (done + left) : 1 }),
  );
}
