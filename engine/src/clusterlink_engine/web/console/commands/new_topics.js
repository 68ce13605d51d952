/** Dialog that creates mirror topics for topics of the source. */

import { call } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { estimateCopy } from "../findings.js";
import { counted, number } from "../format.js";
import { problem, someOf } from "../parts.js";
import { NOTHING, picked, picker } from "../picker.js";
import { fromLines } from "./properties.js";
import { configField } from "./topic.js";

// Each topic takes a call, and the page must stay open until the last one.
const MAX_TOPICS = 200;
const AT_ONCE = 8;
const RETRY_MS = 1_000;
const RETRIES = 10;

const SEARCH = {
  name: "sources",
  label: "Source topics",
  help: "Search and select topics, or enter the name of one. Topics that the link mirrors are not listed.",
};

const isOne = (values) => picked(values.sources).length <= 1;

const FIELDS = [
  {
    name: "name",
    label: "Name on this cluster",
    help: "Leave it empty for the prefix of the link and the same name. Another name allows no failback.",
    path: "mirror_topic.name",
    isShown: isOne,
  },
  {
    name: "replication_factor",
    label: "Replication factor",
    help: "Leave it empty for the default of the local cluster.",
    path: "mirror_topic.replication_factor",
    isRare: true,
  },
  { ...configField, isRare: true },
  {
    name: "adopt",
    label: "Adopt topics that exist already",
    kind: "checkbox",
    help: "All their records are compared with the source first. A topic that differs stays as it is.",
    isRare: true,
  },
];

/** Ask for new mirror topics of a link. `existing` are those that it has. */
export function createTopics(link, existing, done) {
  const list = {};
  const mirrored = new Set(existing.filter(({ state }) => state !== "STOPPED").map((topic) => topic.source_topic));
  const loading = call("LinkService/ListSourceTopics", { link: link.name }).then(
    ({ names }) => (list.names = names.filter((name) => !mirrored.has(name))),
    (error) => (list.error = `The topics of the source cannot be listed: ${error.message}`),
  );
  openDialog({
    title: `Create mirror topics of ${link.name}`,
    isForm: true,
    loading,
    fields: [{ name: "sources", describe: (value, change) => picker(SEARCH, list, value, change) }, ...FIELDS],
    values: { sources: NOTHING },
    preview: async (values, signal) => {
      const count = picked(values.sources).length;
      if (!count || count > MAX_TOPICS) {
        const more = 'For more, change the link and fill in "Topics that are mirrored automatically".';
        const text = `${counted(count, "topic")} selected; select 1 to ${MAX_TOPICS}. ${count ? more : ""}`;
        return { body: problem(text), isFinal: true };
      }
      const { topics, failures } = await createAll(link, values, true, signal);
      if (failures.length) return { body: refusals(failures), isFinal: true };
      const confirm = count > 1 ? `Create ${number(count)} mirror topics` : "Create the mirror topic";
      const cost = await estimateCopy({ link: link.name, source_topics: picked(values.sources) }, signal);
      return { body: [effect(topics), cost], confirm, isFinal: true };
    },
    run: async (values, { report }) => {
      const { topics, failures } = await createAll(link, values, false, undefined, report).finally(done);
      const created = h("p", null, `${counted(topics.length, "mirror topic")} created.`);
      if (failures.length) return [created, refusals(failures)];
      return `${topics.length > 1 ? `${number(topics.length)} topics are` : `${topics[0].name} is`} being copied.`;
    },
  });
}

function effect(topics) {
  const partitions = (topic) => counted(topic.partition_count, "partition");
  if (topics.length > 1) {
    const list = someOf(topics, (topic) => `${topic.name}, ${partitions(topic)}`);
    return [h("p", null, "These topics are created on the local cluster, and receive all records:"), list];
  }
  const [topic] = topics;
  if (topic.topic_id) return h("p", null, `The topic ${topic.name} exists, and continues where it is.`);
  const text = `The topic ${topic.name} is created on the local cluster with ${partitions(topic)}`;
  return h("p", null, `${text}, and receives all records.`);
}

function refusals(failures) {
  return [
    problem(`Not possible for ${counted(failures.length, "topic")}:`),
    someOf(failures, ({ source, error }) => [h("strong", null, source), ` ${error.message}`]),
  ];
}

/** Create or validate all selected topics. The error of a single topic is thrown, so that its field is marked. */
async function createAll(link, values, isPreview, signal, report) {
  const common = {
    link: link.name,
    name: isOne(values) ? (values.name ?? "").trim() : "",
    replication_factor: Number(values.replication_factor) || 0,
    config: fromLines(values.config),
  };
  const [topics, failures] = [[], []];
  const waiting = [...picked(values.sources)];
  const work = async () => {
    while (waiting.length && !signal?.aborted) {
      const source = waiting.shift();
      const topic = { ...common, source_topic: source };
      const request = { mirror_topic: topic, adopt: Boolean(values.adopt), validate_only: isPreview };
      try {
        topics.push(await create(request, signal));
      } catch (error) {
        if (isOne(values)) throw error;
        failures.push({ source, error });
      }
      report?.(`${topics.length + failures.length} of ${picked(values.sources).length} topics`);
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  return { topics: topics.sort((a, b) => a.name.localeCompare(b.name)), failures };
}

/** Send one request, and repeat it while the engine limits the rate of calls. */
async function create(request, signal) {
  for (let attempt = 0; ; attempt += 1) {
    try {
      return await call("MirrorTopicService/CreateMirrorTopic", request, signal);
    } catch (error) {
      if (error.reason !== "TOO_MANY_CALLS" || attempt === RETRIES) throw error;
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }
}
