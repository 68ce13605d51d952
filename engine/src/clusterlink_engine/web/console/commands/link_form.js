/** Forms that create and change links. */

import { call } from "../api.js";
import { openDialog } from "../dialog.js";
import { h } from "../dom.js";
import { checkResults } from "./link.js";
import { fromFilterLines, lines, toFilterLines } from "./properties.js";

const SERVICE = "LinkService";
const FILTERS =
  "One name on each line. orders* selects all names that begin with orders, ! leaves names out, * selects all. " +
  "regex:orders-[0-9]+ selects by a regular expression.";

// Fields that users change as JSON.
const FURTHER = ["config", "topic_config_sync", "acl_sync"];

const uses = (mechanism) => (values) => /SASL/.test(values.security_protocol) && values.mechanism === mechanism;
const usesOAuth = uses("OAUTHBEARER");
const usesAws = uses("AWS_MSK_IAM");
const usesKerberos = uses("GSSAPI");
const usesRole = (values) => usesAws(values) && Boolean(values.aws_role_arn);
const usesName = (values) => /SASL/.test(values.security_protocol) && !usesOAuth(values) && !usesRole(values);
const usesPassword = (values) => usesName(values) && !usesKerberos(values);
const usesProxy = (values) => Boolean(values.proxy_url?.trim());
const usesTls = (values) => /SSL/.test(values.security_protocol);
const same = (value) => [value, value];

// Fields that only a new link has.
const NEW = [
  { name: "name", label: "Name of the link", path: "link.name" },
  {
    name: "mode",
    label: "Mode",
    kind: "select",
    options: [
      ["DESTINATION", "Copy to this cluster"],
      ["BIDIRECTIONAL", "Copy to this cluster, and allow a failback"],
    ],
    path: "link.mode",
  },
  {
    name: "topic_prefix",
    label: "Prefix of the mirror topics",
    help: "Leave it empty to keep the names.",
    path: "link.topic_prefix",
  },
];

const CONNECTION = [
  {
    name: "bootstrap_servers",
    label: "Bootstrap servers of the remote cluster",
    help: "HOST:PORT, separated by commas.",
    path: "link.remote_cluster.bootstrap_servers",
  },
  {
    name: "security_protocol",
    label: "Security protocol",
    kind: "select",
    options: ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"].map(same),
    path: "link.remote_cluster.security_protocol",
  },
  {
    name: "proxy_url",
    label: "Proxy",
    help: "socks5://HOST:PORT or http://HOST:PORT. Leave it empty to connect directly.",
    path: "link.remote_cluster.proxy",
  },
  {
    name: "proxy_username",
    label: "Login for the proxy",
    isShown: usesProxy,
    path: "link.remote_cluster.proxy.username",
  },
  {
    name: "proxy_password",
    label: "Password for the proxy",
    kind: "password",
    isShown: usesProxy,
    path: "link.remote_cluster.proxy.password",
  },
];

const CREDENTIALS = [
  {
    name: "mechanism",
    label: "Mechanism",
    kind: "select",
    options: ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", "OAUTHBEARER", "AWS_MSK_IAM", "GSSAPI"].map(same),
    isShown: (values) => /SASL/.test(values.security_protocol),
    path: "link.remote_cluster.sasl.mechanism",
  },
  { name: "username", label: "User name", isShown: usesName, path: "link.remote_cluster.sasl.username" },
  {
    name: "password",
    label: "Password",
    kind: "password",
    isShown: usesPassword,
    path: "link.remote_cluster.sasl.password",
  },
  {
    name: "aws_region",
    label: "AWS region",
    isShown: usesAws,
    path: "link.remote_cluster.sasl.aws_region",
  },
  {
    name: "aws_role_arn",
    label: "AWS role (ARN)",
    help: "Instead of an access key. The settings of the engine must allow it.",
    isShown: usesAws,
    path: "link.remote_cluster.sasl.aws_role_arn",
  },
  {
    name: "keytab",
    label: "Keytab (base64)",
    kind: "password",
    help: "The output of: base64 FILE",
    isShown: usesKerberos,
    path: "link.remote_cluster.sasl.keytab",
  },
  {
    name: "kerberos_service_name",
    label: "Kerberos service of the brokers",
    help: "Leave it empty for kafka.",
    isShown: usesKerberos,
    path: "link.remote_cluster.sasl.kerberos_service_name",
  },
  {
    name: "token_endpoint_url",
    label: "Token endpoint",
    isShown: usesOAuth,
    path: "link.remote_cluster.sasl.oauth.token",
  },
  { name: "client_id", label: "Client id", isShown: usesOAuth, path: "link.remote_cluster.sasl.oauth.client_id" },
  {
    name: "client_secret",
    label: "Client secret",
    kind: "password",
    isShown: usesOAuth,
    path: "link.remote_cluster.sasl.oauth.client_s",
  },
  { name: "scope", label: "Scope", isShown: usesOAuth, path: "link.remote_cluster.sasl.oauth.scope" },
  {
    name: "ca_pem",
    label: "Trusted CAs (PEM)",
    kind: "lines",
    help: "Leave it empty to trust those of the engine's machine.",
    isShown: usesTls,
    path: "link.remote_cluster.tls.ca_pem",
  },
  {
    name: "certificate_pem",
    label: "Client certificate (PEM)",
    kind: "lines",
    isShown: usesTls,
    path: "link.remote_cluster.tls.cert",
  },
  { name: "key_pem", label: "Private key (PEM)", kind: "lines", isShown: usesTls, path: "link.remote_cluster.tls.key" },
];

const SYNCS = [
  {
    name: "groups",
    label: "Consumer groups whose offsets are copied",
    kind: "lines",
    help: FILTERS,
    path: "link.consumer_offset_sync",
  },
  {
    name: "topics",
    label: "Topics that are mirrored automatically",
    kind: "lines",
    help: FILTERS,
    path: "link.auto_create_mirror_topics",
  },
  {
    name: "further",
    label: "Further settings (JSON)",
    kind: "lines",
    help: 'All other fields of the API, such as {"acl_sync": {"enable": true, "filters": [{}]}}.',
    path: "link",
  },
];

/** Ask for a new link. The preview checks both clusters. */
export function createLink(done) {
  const asked = (values) => ({
    ...linkOf(values),
    name: (values.name ?? "").trim(),
    mode: values.mode,
    topic_prefix: (values.topic_prefix ?? "").trim(),
  });
  openDialog({
    title: "Create a link",
    isForm: true,
    fields: [...NEW, ...CONNECTION, ...CREDENTIALS, ...SYNCS],
    values: { mode: "DESTINATION", security_protocol: "PLAINTEXT", mechanism: "SCRAM-SHA-512" },
    preview: async (values, signal) => {
      const link = asked(values);
      await call(`${SERVICE}/CreateLink`, { link, validate_only: true }, signal);
      const { checks } = await call(`${SERVICE}/CheckNewLink`, { link }, signal);
      const isRefused = checks.some((check) => check.required && check.status === "MISSING");
      return { body: checkResults(checks), confirm: isRefused ? "" : "Create the link", isFinal: true };
    },
    run: async (values) => {
      const link = await call(`${SERVICE}/CreateLink`, { link: asked(values) });
      done(link);
      return `The link ${link.name} is created.`;
    },
  });
}

/** Ask for changes of a link. Credentials that are not entered stay as they are. */
export function changeLink(link, done) {
  const remote = link.remote_cluster;
  const before = {
    bootstrap_servers: remote.bootstrap_servers.join(", "),
    security_protocol: remote.security_protocol || "PLAINTEXT",
    mechanism: remote.sasl?.mechanism || "SCRAM-SHA-512",
    username: remote.sasl?.username,
    aws_region: remote.sasl?.aws_region,
    aws_role_arn: remote.sasl?.aws_role_arn,
    kerberos_service_name: remote.sasl?.kerberos_service_name,
    proxy_url: remote.proxy?.url,
    proxy_username: remote.proxy?.username,
    token_endpoint_url: remote.sasl?.oauth?.token_endpoint_url,
    client_id: remote.sasl?.oauth?.client_id,
    scope: remote.sasl?.oauth?.scope,
    ca_pem: remote.tls?.ca_pem,
    certificate_pem: remote.tls?.certificate_pem,
    groups: toFilterLines(link.consumer_offset_sync?.group_filters),
    topics: toFilterLines(link.auto_create_mirror_topics?.filters),
    further: JSON.stringify(Object.fromEntries(FURTHER.map((name) => [name, link[name]])), null, 1),
  };
  const request = (values, isPreview) => ({
    link: merged(link, linkOf(values)),
    update_mask: maskOf(before, values).join(","),
    validate_only: isPreview,
  });
  openDialog({
    title: `Change the link ${link.name}`,
    isForm: true,
    fields: [...CONNECTION, ...CREDENTIALS, ...SYNCS],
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

/** Return the parts of a link that both forms have. */
function linkOf(values) {
  const remote = {
    bootstrap_servers: lines((values.bootstrap_servers ?? "").replaceAll(",", "\n")),
    security_protocol: values.security_protocol,
  };
  if (usesOAuth(values)) {
    const oauth = Object.fromEntries(
      ["token_endpoint_url", "client_id", "client_secret", "scope"].map((name) => [name, values[name] ?? ""]),
    );
    remote.sasl = { mechanism: values.mechanism, oauth };
  } else if (/SASL/.test(values.security_protocol)) {
    const shown = CREDENTIALS.filter((field) => field.path.includes(".sasl.") && field.isShown(values));
    remote.sasl = Object.fromEntries(shown.map(({ name }) => [name, values[name] ?? ""]));
  }
  if (usesProxy(values)) {
    remote.proxy = {
      url: values.proxy_url.trim(),
      username: values.proxy_username ?? "",
      password: values.proxy_password ?? "",
    };
  }
  if (usesTls(values) && (values.ca_pem || values.certificate_pem || values.key_pem)) {
    remote.tls = Object.fromEntries(["ca_pem", "certificate_pem", "key_pem"].map((name) => [name, values[name] ?? ""]));
  }
  const groups = fromFilterLines(values.groups);
  const topics = fromFilterLines(values.topics);
  const link = {
    remote_cluster: remote,
    consumer_offset_sync: { enable: groups.length > 0, group_filters: groups },
    auto_create_mirror_topics: { enable: topics.length > 0, filters: topics },
  };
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
  const sync = { ...link.consumer_offset_sync, ...changed.consumer_offset_sync };
  return { ...changed, name: link.name, consumer_offset_sync: sync };
}

const MASK = {
  bootstrap_servers: "remote_cluster.bootstrap_servers",
  security_protocol: "remote_cluster.security_protocol",
  groups: "consumer_offset_sync",
  topics: "auto_create_mirror_topics",
  ...Object.fromEntries(
    [
      "mechanism",
      "username",
      "password",
      "aws_region",
      "aws_role_arn",
      "keytab",
      "kerberos_service_name",
      "token_endpoint_url",
      "client_id",
      "client_secret",
      "scope",
    ].map((name) => [name, "remote_cluster.sasl"]),
  ),
  ...Object.fromEntries(["url", "username", "password"].map((name) => [`proxy_${name}`, "remote_cluster.proxy"])),
  ...Object.fromEntries(["ca_pem", "certificate_pem", "key_pem"].map((name) => [name, "remote_cluster.tls"])),
};

/** Return the fields that the user has changed. */
function maskOf(before, values) {
  const changed = Object.keys(MASK).filter((name) => (values[name] ?? "") !== (before[name] ?? ""));
  const fields = new Set(changed.map((name) => MASK[name]));
  const [old, wanted] = [furtherOf(before), furtherOf(values)];
  for (const name of new Set([...Object.keys(old), ...Object.keys(wanted)])) {
    if (JSON.stringify(old[name]) !== JSON.stringify(wanted[name])) fields.add(name);
  }
  if (fields.has("remote_cluster.security_protocol")) {
    fields.add("remote_cluster.sasl");
    fields.add("remote_cluster.tls");
  }
  return [...fields].sort();
}
