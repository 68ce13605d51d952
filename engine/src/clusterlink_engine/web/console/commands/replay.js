/** Replay of the records that a failover has lost. */

import { leftOut } from "./changes.js";
import { openOperation, sentences } from "./operation.js";

/** Ask whether to give applications the lost records of a set's mirror topic. */
export function replay({ link, mirror_topic: name }, done) {
  const describe = ({ preview, changes }) => ({
    body: [sentences(preview), leftOut(changes.results)],
    confirm: preview.length ? "Replay the records" : "",
  });
  const request = () => ({ change: { action: "REPLAY", link, names: [name] } });
  openOperation({ title: `Replay the lost records of ${name}`, request, describe }, done);
}
