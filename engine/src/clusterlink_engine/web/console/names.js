/** Plain names for the codes of tasks and errors. The code stays beside its name, because logs and docs use it. */

import { h } from "./dom.js";

const TASKS = {
  AclSync: "Copy ACLs",
  AutoCreateMirror: "Mirror new topics",
  ConsumerOffsetSync: "Copy consumer offsets",
  SchemaSync: "Copy schemas",
  TopicConfigsSync: "Copy topic settings",
};

const NAMES = {
  ...TASKS,

  AUTHENTICATION_ERROR: "Login refused",
  AUTHORIZATION_ERROR: "Permission missing",
  BOOTSTRAP_TCP_CONNECTION_FAILED_ERROR: "No connection",
  CONSUMER_GROUP_IN_USE_ERROR: "Consumer group in use",
  INTERNAL_ERROR: "Unexpected error",
  MISCONFIGURATION_ERROR: "Invalid settings",
  POLICY_VIOLATION_ERROR: "Refused by a policy",
  SECURITY_DISABLED_ERROR: "Cluster has no authorizer",
  TIMEOUT_ERROR: "No response in time",
  TOPIC_EXISTS_ERROR: "Topic exists already",
  UNRESOLVABLE_BOOTSTRAP_ERROR: "Unknown host name",

  FOREIGN_WRITE: "Written by another client",
  MIRROR_TOPIC_CHANGED: "Changed by another client",
  SOURCE_TOPIC_MAY_BE_DELETED: "Source topic not found",
  SOURCE_TOPIC_ID_CHANGED: "Source topic re-created",
  UNEXPECTED_TRUNCATION: "Source lost records",
};

const LEADING_CODE = /^([A-Z]+(?:_[A-Z]+)+): (.*)$/s;

/** Return the plain name of a code. Most codes are plain enough without their capitals and underscores. */
export function plainName(code) {
  const words = code.replace(/_ERROR$/, "").replace(/([a-z])([A-Z])/g, "$1 $2").replaceAll("_", " ");
  return Object.hasOwn(NAMES, code) ? NAMES[code] : words.slice(0, 1) + words.slice(1).toLowerCase();
}

/** Return the title of a problem. If it begins with the code of a task, the plain name comes first. */
export function plainTitle(title) {
  return title.replace(/^\w+/, (word) => (Object.hasOwn(TASKS, word) ? `The task "${TASKS[word]}" (${word})` : word));
}

/** Describe a code, for the place beside its name. */
export function codeTag(code) {
  return h("code", { class: "code" }, code);
}

/** Return the code and the rest of a text such as "TIMEOUT_ERROR: No response.". The code is empty if there is none. */
export function splitCode(text) {
  return LEADING_CODE.exec(text)?.slice(1) ?? ["", text];
}
