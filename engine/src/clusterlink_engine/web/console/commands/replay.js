/** Replay of the records that a failover has lost. */

import { leftOut } from "./changes.js";
import { openOperation, sentences } from "./operation.js";

/** Ask whether to give applications the lost records of a link, or those of a set's mirror topic. */
export function replay({ link, mirror_topic: name = "" }, done) {
  const describe = ({ preview, text, warnings, changes }) => ({
    body: [sentences(preview.length || !text ? preview : [text], warnings), leftOut(changes.results)],
    confirm: preview.length ? "Replay the records" : "",
  });
  const request = () => ({ change: { action: "REPLAY", link, ...(name ? { names: [name] } : { all: true }) } });
  openOperation({ title: `Replay the lost records of ${name || link}`, request, describe }, done);
}
