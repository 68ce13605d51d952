/** Settings of a link or a mirror topic. The engine returns no secrets. */

import { groupFilters, toFilterLines } from "../commands/properties.js";
import { h } from "../dom.js";
import { duration, number, shortDuration } from "../format.js";
import { section } from "../parts.js";

const GUARDS = { ACL: "denied by an ACL, except for super users", DETECTION_ONLY: "detected, not prevented" };

/** Describe the settings of a link. */
export function linkSettings(link) {
  const { remote_cluster: remote, consumer_offset_sync: groups, acl_sync: acls, topic_config_sync: configs } = link;
  const { auto_create_mirror_topics: topics, schema_sync: schemas } = link;
  const names = (filters) => toFilterLines(filters).split("\n").join(", ");
  const copied = configs?.include.length ? configs.include.join(", ") : "the default list";
  return list(
    [
      ["Mode", link.mode],
      ["Topic prefix", link.topic_prefix],
      ["Writes of other clients", GUARDS[link.write_guard]],
      ["Id of the remote cluster", remote.cluster_id],
      ["Security protocol", remote.security_protocol || "PLAINTEXT"],
      ["Login", [remote.sasl?.mechanism, remote.sasl?.username].filter(Boolean).join(", ")],
      ["Proxy", remote.proxy?.url],
      ["New mirror topics start at", link.mirror_start_offset || "earliest"],
      ["Topics that are mirrored automatically", topics?.enable ? names(topics.filters) : "none"],
      ["Copied consumer groups", groups?.enable ? [names(groupFilters(groups)), every(groups)] : "none"],
      ["Copied ACLs", acls?.enable ? [acls.filters.map(aclFilter).join("; "), every(acls)] : "none"],
      ["Copied schemas", schemas ? [schemaSync(schemas, names(schemas.subject_filters)), every(schemas)] : "none"],
      ["Copied topic settings", [copied, every(configs)]],
    ],
    link.config,
  );
}

/** Describe the settings of a mirror topic. */
export function topicSettings(topic) {
  const { retention_ms: retention } = topic;
  return list(
    [
      ["Source topic", topic.source_topic],
      ["Partitions", number(topic.partition_count)],
      ["Replication factor", topic.replication_factor > 0 && number(topic.replication_factor)],
      ["Retention", retention > 0 ? duration(retention) : retention < 0 ? "forever" : "as at the source"],
      ["Created", topic.automatic && "automatically, by its link"],
      ["Topic id", topic.topic_id],
    ],
    { ...topic.kept_retention, ...topic.config },
  );
}

function every(sync) {
  return sync?.interval_ms > 0 && h("span", { class: "quiet" }, ` (every ${shortDuration(sync.interval_ms)})`);
}

function schemaSync({ remote, local }, subjects) {
  const place = ({ url, context }) => (context ? `${url} (context ${context})` : url);
  return `${subjects || "all subjects"}, from ${place(remote)} to ${place(local)}`;
}

function aclFilter(filter) {
  const set = Object.entries(filter).filter(([, value]) => value && value !== "ANY");
  return set.map(([name, value]) => `${name.replaceAll("_", " ")} ${value}`).join(", ") || "all";
}

function list(entries, properties) {
  const further = Object.keys(properties)
    .sort()
    .map((name) => [h("code", null, name), properties[name] || '""']);
  return section(
    "Settings",
    h(
      "dl",
      { class: "pairs" },
      [...entries, ...further]
        .filter(([, value]) => value)
        .map(([name, value]) => h("div", null, h("dt", null, name), h("dd", null, value))),
    ),
  );
}
