/** Forms that create and change links. */

import { call } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { ACL_FIELDS, aclSync, aclValues } from "./acl_fields.js";
import { checkResults } from "./link.js";
import { LINK_FIELDS } from "./link_fields.js"; // Made by web/link_fields.py.
import { fromFilterLines, groupFilters, lines, toFilterLines } from "./properties.js";

const SERVICE = "LinkService";
const FILTERS =
  "One name on each line. orders* selects all names that begin with orders, ! leaves names out, * selects all. " +
  "regex:orders-[0-9]+ selects by a regular expression.";

// Fields that users change as JSON.
const FURTHER = ["config", "topic_config_sync"];

const PROTOCOL = "remote_cluster.security_protocol";
const MECHANISM = "remote_cluster.sasl.mechanism";
const PROXY = "remote_cluster.proxy";
const PROXY_URL = `${PROXY}.url`;
const SCHEMAS = "schema_sync";
const REGISTRY_URLS = [`${SCHEMAS}.remote.url`, `${SCHEMAS}.local.url`];
const DEFAULTS = { mode: "DESTINATION", [PROTOCOL]: "PLAINTEXT", [MECHANISM]: "SCRAM-SHA-512" };

// What the form shows differently from the table of fields.
const OWN = {
  mode: {
    options: [
      ["DESTINATION", "Copy to this cluster"],
      ["BIDIRECTIONAL", "Copy to this cluster, and allow a failback"],
    ],
    mask: null, // Only the preparation of a failback changes it.
  },
  name: { isTrimmed: true },
  topic_prefix: { isTrimmed: true },
  [PROXY_URL]: { path: `link.${PROXY}`, isTrimmed: true },
  ...Object.fromEntries(REGISTRY_URLS.map((name) => [name, { isTrimmed: true }])),
};

const hasRegistry = (values) => REGISTRY_URLS.some((name) => values[name]?.trim());

function isShown({ name, when, unless }, values) {
  const isSet = (other) => other.isShown(values) && Boolean(values[other.name]);
  if (name.startsWith(PROXY) && name !== PROXY_URL && !values[PROXY_URL]?.trim()) return false;
  if (name.startsWith(SCHEMAS) && !REGISTRY_URLS.includes(name) && !hasRegistry(values)) return false;
  const isChosen = when.every(([choice, allowed]) => allowed.includes(values[choice]));
  return isChosen && !FIELDS.some((other) => unless.includes(other.name) && isSet(other));
}

// The link itself comes first, then the way to the remote cluster, then the credentials, then the registries.
const rank = ({ name, when }) => (name.startsWith(SCHEMAS) ? 3 : Number(name.includes(".")) + Number(when.length > 0));
const FIELDS = LINK_FIELDS.map((field) => ({
  ...field,
  ...OWN[field.name],
  isShown: (values) => isShown(field, values),
})).sort((first, second) => rank(first) - rank(second));
const CHANGEABLE = FIELDS.filter((field) => field.mask);

const SYNCS = [
  {
    name: "subjects",
    label: "Subjects whose schemas are copied",
    kind: "lines",
    help: `Leave it empty to copy all. ${FILTERS}`,
    path: `link.${SCHEMAS}.subject_filters`,
    mask: SCHEMAS,
    isShown: hasRegistry,
  },
  {
    name: "groups",
    label: "Consumer groups whose offsets are copied",
    kind: "lines",
    help: `A new link without a prefix copies all by default. ${FILTERS}`,
    path: "link.consumer_offset_sync",
    mask: "consumer_offset_sync",
  },
  {
    name: "topics",
    label: "Topics that are mirrored automatically",
    kind: "lines",
    help: FILTERS,
    path: "link.auto_create_mirror_topics",
    mask: "auto_create_mirror_topics",
  },
  ...ACL_FIELDS,
  {
    name: "further",
    label: "Further settings (JSON)",
    kind: "lines",
    help: 'All other fields of the API, such as {"config": {"request.timeout.ms": "20000"}}.',
    path: "link",
  },
];

/** Ask for a new link. The preview checks both clusters. */
export function createLink(done) {
  openDialog({
    title: "Create a link",
    isForm: true,
    fields: [...FIELDS, ...SYNCS],
    values: { ...DEFAULTS, ...aclValues() },
    preview: async (values, signal) => {
      const link = linkOf(FIELDS, values);
      await call(`${SERVICE}/CreateLink`, { link, validate_only: true }, signal);
      const { checks } = await call(`${SERVICE}/CheckNewLink`, { link }, signal);
      const isRefused = checks.some((check) => check.required && check.status === "MISSING");
      return { body: checkResults(checks), confirm: isRefused ? "" : "Create the link", isFinal: true };
    },
    run: async (values) => {
      const link = await call(`${SERVICE}/CreateLink`, { link: linkOf(FIELDS, values) });
      done(link);
      return `The link ${link.name} is created.`;
    },
  });
}

/** Ask for changes of a link. Credentials that are not entered stay as they are. */
export function changeLink(link, done) {
  const stored = ({ name, isList }) => {
    const value = name.split(".").reduce((group, key) => group?.[key], link);
    return [name, (isList ? value?.join(", ") : value) || DEFAULTS[name]];
  };
  const before = {
    ...Object.fromEntries(CHANGEABLE.map(stored)),
    groups: toFilterLines(groupFilters(link.consumer_offset_sync)),
    topics: toFilterLines(link.auto_create_mirror_topics?.filters),
    subjects: toFilterLines(link.schema_sync?.subject_filters),
    ...aclValues(link.acl_sync),
    further: JSON.stringify(Object.fromEntries(FURTHER.map((name) => [name, link[name]])), null, 1),
  };
  const request = (values, isPreview) => ({
    link: merged(link, linkOf(CHANGEABLE, values)),
    update_mask: maskOf(before, values).join(","),
    validate_only: isPreview,
  });
  openDialog({
    title: `Change the link ${link.name}`,
    isForm: true,
    fields: [...CHANGEABLE, ...SYNCS],
    values: before,
    preview: async (values, signal) => {
      const fields = maskOf(before, values);
      if (!fields.length) return { body: h("p", null, "You have not changed anything yet.") };
      await call(`${SERVICE}/UpdateLink`, request(values, true), signal);
      return {
        body: [
          h("p", null, "The engine accepts the change. These fields get new values:"),
          h(
            "ul",
            null,
            fields.map((name) => h("li", null, name)),
          ),
        ],
        confirm: "Change the link",
      };
    },
    run: async (values) => {
      await call(`${SERVICE}/UpdateLink`, request(values, false));
      done();
      return `The link ${link.name} is changed.`;
    },
  });
}

/** Return the link with the values of the fields that are shown. */
function linkOf(fields, values) {
  const groups = fromFilterLines(values.groups);
  const topics = fromFilterLines(values.topics);
  let link = {
    consumer_offset_sync: groups.length ? { enable: true, group_filters: groups } : {},
    auto_create_mirror_topics: { enable: topics.length > 0, filters: topics },
    acl_sync: aclSync(values),
  };
  for (const { name, isList, isTrimmed } of fields.filter((field) => field.isShown(values))) {
    const typed = values[name] ?? "";
    const value = isList ? lines(typed.replaceAll(",", "\n")) : isTrimmed ? typed.trim() : typed;
    // An empty proxy or certificate is left out. Of an empty login, the engine says what is missing.
    if (value === "" && !name.includes(".sasl.")) continue;
    link = combined(link, name.split(".").reduceRight((inner, key) => ({ [key]: inner }), value));
  }
  if (link[SCHEMAS]) link[SCHEMAS].subject_filters = fromFilterLines(values.subjects);
  return combined(link, furtherOf(values));
}

/** Return an object with the fields of two objects. Fields of the second take precedence. */
function combined(first, second) {
  const isObject = (value) => value !== null && typeof value === "object" && !Array.isArray(value);
  const result = { ...first };
  for (const [name, value] of Object.entries(second)) {
    result[name] = isObject(value) && isObject(first[name]) ? combined(first[name], value) : value;
  }
  return result;
}

function furtherOf({ further }) {
  try {
    return JSON.parse(further || "{}");
  } catch (error) {
    throw new Error(`The further settings are not valid JSON: ${error.message}`);
  }
}

/** Keep the values of a link that the form does not show, such as the interval of the offset sync. */
function merged(link, changed) {
  const sync = { ...link.consumer_offset_sync, enable: false, group_filters: [], ...changed.consumer_offset_sync };
  const result = { ...changed, name: link.name, consumer_offset_sync: sync };
  if (link[SCHEMAS] && changed[SCHEMAS]) {
    const { interval_ms, remote, local } = link[SCHEMAS];
    const certificate = ({ certificate_pem }) => ({ certificate_pem });
    const hidden = { interval_ms, remote: certificate(remote), local: certificate(local) };
    result[SCHEMAS] = combined(hidden, changed[SCHEMAS]);
  }
  return result;
}

/** Return the fields that the user has changed. */
function maskOf(before, values) {
  const isChanged = ({ name, mask }) => mask && (values[name] || "") !== (before[name] || "");
  const fields = new Set([...CHANGEABLE, ...SYNCS].filter(isChanged).map((field) => field.mask));
  const [old, wanted] = [furtherOf(before), furtherOf(values)];
  for (const name of new Set([...Object.keys(old), ...Object.keys(wanted)])) {
    if (JSON.stringify(old[name]) !== JSON.stringify(wanted[name])) fields.add(name);
  }
  if (fields.has(PROTOCOL)) {
    fields.add("remote_cluster.sasl");
    fields.add("remote_cluster.tls");
  }
  return [...fields].sort();
}
