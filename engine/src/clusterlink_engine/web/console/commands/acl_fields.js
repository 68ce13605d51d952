/** Fields of a link's form for the sync of ACLs. */

import { h } from "../dom.js";
import { field } from "../fields.js";

const OPERATIONS = [
  ...["ALL", "READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE"],
  ...["CLUSTER_ACTION", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "IDEMPOTENT_WRITE"],
];

// Parts of a filter, with their labels and choices.
const PARTS = [
  ["resource_type", "Resource type", ["TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID"]],
  ["resource_name", "Resource name"],
  ["pattern_type", "Pattern type", ["LITERAL", "PREFIXED"]],
  ["principal", "Principal"],
  ["host", "Host"],
  ["operation", "Operation", OPERATIONS],
  ["permission_type", "Permission", ["ALLOW", "DENY"]],
];

const isShown = (values) => Boolean(values.acls);

/** The fields. */
export const ACL_FIELDS = [
  { name: "acls", label: "Copy ACLs", kind: "checkbox", path: "link.acl_sync.enable" },
  { name: "acl_filters", describe: filterList, isShown },
  {
    name: "acl_interval",
    label: "Interval of the ACL sync (ms)",
    help: "Leave it empty for the default.",
    path: "link.acl_sync.interval_ms",
    isShown,
  },
].map((entry) => ({ ...entry, mask: "acl_sync" }));

/** Return the values of the fields for the `acl_sync` of a link. A new link has none. */
export function aclValues(sync) {
  const filters = sync?.filters.length ? sync.filters : [{}];
  return { acls: Boolean(sync?.enable), acl_filters: filters, acl_interval: String(sync?.interval_ms || "") };
}

/** Return the `acl_sync` of a link for the values of the fields. */
export function aclSync({ acls, acl_filters: filters, acl_interval: interval }) {
  if (!acls) return { enable: false };
  if (!/^\s*\d*\s*$/.test(interval)) throw new Error(`"${interval}" is not an interval; enter milliseconds.`);
  return { enable: true, filters, interval_ms: Number(interval) };
}

function filterList(filters, change) {
  const button = (label, changed) =>
    h("button", { type: "button", class: "small", onclick: () => change(changed) }, label);
  const describe = (filter, index) =>
    h(
      "fieldset",
      { class: "acl-filter" },
      h("legend", null, `ACL filter ${index + 1}`),
      PARTS.map((entry) => part(entry, filter, index, (changed) => change(filters.with(index, changed)))),
      filters.length > 1 && button("Remove the filter", filters.toSpliced(index, 1)),
    );
  return h(
    "div",
    { class: "field", key: "ACL filters" },
    h("p", { class: "help" }, "An ACL is copied if it matches a filter. An empty field matches everything."),
    filters.map(describe),
    button("Add a filter", [...filters, {}]),
  );
}

function part([name, label, choices], filter, index, change) {
  const value = filter[name] || (choices ? "ANY" : "");
  // The API has rarer choices, which a change of another field must not replace.
  const options = choices && [...new Set(["ANY", ...choices, value])].map((choice) => [choice, choice]);
  const entry = { name: `acl-${index}-${name}`, label, kind: choices ? "select" : "text", options };
  return field(entry, value, (typed) => change({ ...filter, [name]: typed }));
}
