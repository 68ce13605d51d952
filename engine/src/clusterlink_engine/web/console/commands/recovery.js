/** Failover and failback of a whole link. */

import { CHANGES, describeChange, summary } from "./changes.js";
import { discardsRecords, openOperation, sentences } from "./operation.js";
import { OPTIONS, count } from "./stop_options.js";

/** Ask whether to fail all routes and mirror topics of a link over to the local cluster. */
export function failOver(link, done) {
  const request = ({ dead_gateways: dead = "", skip_offsets: skip }) => ({
    failover: { link, dead_gateways: dead.split(/[\s,]+/).filter(Boolean), skip_offsets: count(skip) },
  });
  const describe = ({ preview, changes, plan }) => {
    const topics = changes.results.length > 0 && describeChange(CHANGES.FAILOVER, changes);
    return {
      body: [sentences(preview.length || topics ? preview : [plan.text]), topics.body],
      confirm: preview.length ? "Fail over" : topics.confirm,
      isDangerous: true,
    };
  };
  const started = ({ changes }) =>
    changes?.results.length ? summary(changes.results, CHANGES.FAILOVER.done) : `${link} is being failed over.`;
  const fields = [OPTIONS.dead_gateways, OPTIONS.skip_offsets];
  openOperation({ title: `Fail over the link ${link}`, fields, request, describe, started }, done);
}

/** Ask whether to return a link to its remote cluster. */
export function failBack(link, role, done) {
  const describe = (found) => ({
    body: sentences(found.preview.length ? found.preview : [found.text], found.warnings),
    confirm: !found.plan.is_done && (discardsRecords(found) ? "Discard them and fail back" : "Fail back"),
    isDangerous: found.confirmation.deleted_topics.length > 0,
  });
  const command = {
    title: `Fail back ${link}`,
    fields: ["keep_diverged", "discard", "unattended", "accept_risks", "ignore_transactions"].map((n) => OPTIONS[n]),
    request: ({ unattended, ...values }) => ({ failback: { link, ...values }, unattended }),
    describe,
    saving: { link, file: link, role },
  };
  openOperation(command, done);
}
