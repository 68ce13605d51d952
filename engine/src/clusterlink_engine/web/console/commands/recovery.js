/** Failover and failback of a whole link. */

import { CHANGES, describeChange, summary } from "./changes.js";
import { discardsRecords, openOperation, sentences } from "./operation.js";
import { OPERATIONS } from "./operation_table.js"; // Made by web/operation_table.py.
import { requestFields } from "./options.js";

/** Ask whether to fail all routes and mirror topics of a link over to the local cluster. */
export function failOver(link, done) {
  const { fields } = OPERATIONS.LINK_FAILOVER;
  const request = (values) => ({ failover: { link, ...requestFields(fields, values) } });
  const describe = ({ preview, changes, plan }) => {
    const isDrill = changes.consequences.some(({ code }) => code === "DRILL");
    const topics = changes.results.length > 0 && describeChange(CHANGES.FAILOVER, changes);
    return {
      body: [sentences(preview.length || topics ? preview : [plan.text]), topics.body],
      confirm: isDrill ? "Start the drill" : preview.length ? "Fail over" : topics.confirm,
      isDangerous: !isDrill,
    };
  };
  const started = ({ changes }) =>
    changes?.results.length ? summary(changes.results, CHANGES.FAILOVER.done) : `${link} is being failed over.`;
  openOperation({ title: `Fail over the link ${link}`, fields, request, describe, started }, done);
}

/** Ask whether to return a link to its remote cluster. */
export function failBack(link, done) {
  const describe = (found) => ({
    body: sentences(found.preview.length ? found.preview : [found.text], found.warnings),
    confirm: !found.plan.is_done && (discardsRecords(found) ? "Discard them and fail back" : "Fail back"),
    isDangerous: found.confirmation.deleted_topics.length > 0,
  });
  const { fields, values } = OPERATIONS.FAILBACK;
  const command = {
    title: `Fail back ${link}`,
    fields,
    values,
    request: (chosen) => {
      const { unattended, ...others } = requestFields(fields, chosen);
      return { failback: { link, ...others }, unattended };
    },
    describe,
  };
  openOperation(command, done);
}
