/** Commands for a set of records that were set aside. */

import { call, readLines } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { counted } from "../format.js";

// Characters of a name in the name of its file. File systems allow 255 bytes.
const MAX_NAME = 230;

// Time for the browser to begin to save a file.
const SAVE_MS = 60_000;

/** Ask whether to download a set as one file. An error leaves no incomplete file. */
export function downloadSet({ id, mirror_topic: name, records, is_of_drill: isOfDrill }) {
  openDialog({
    title: `Download the records of ${name}`,
    isInterruptible: true,
    preview: async () => ({
      body: h("p", null, `The file has ${counted(records, "record")}, one JSON object on each line.`),
      confirm: "Download",
    }),
    run: async (_, { signal }) => {
      const parts = [];
      for (let position = 0; position >= 0; ) {
        const { lines, next } = await readLines({ id, position }, signal);
        parts.push(lines);
        position = next;
      }
      saveFile(`${name.slice(0, MAX_NAME)}${isOfDrill ? "~drill" : ""}.jsonl`, parts);
      await call("MirrorTopicService/MarkRecordSetSaved", { id, records });
      return "The records are downloaded. Check that your browser has saved them.";
    },
  });
}

/** Ask whether to give up a set. */
export function dropSet({ id, link, mirror_topic: name, records }, done) {
  openDialog({
    title: `Drop the records of ${name}`,
    preview: async () => ({
      body: h("p", null, `This deletes ${counted(records, "record")}, which may have no other copy.`),
      confirm: "Drop them for good",
      isDangerous: true,
    }),
    run: async () => {
      await call("MirrorTopicService/DropRecordSets", { link, ids: [id] });
      done();
      return "The set is dropped.";
    },
  });
}

/** Let the browser save lines as a file. */
function saveFile(name, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type: "application/jsonl" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), SAVE_MS);
}
