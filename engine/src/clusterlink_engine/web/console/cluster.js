/** Name and colour of the local cluster, so that the consoles of two clusters do not look alike. */

import { h } from "./dom.js";

// Number of the classes hue-0, hue-1 and so on in base.css.
const HUES = 6;

let engine = null;

/** Remember the engine's description of itself. */
export function setEngine(found) {
  engine = found;
}

/** Return the name that the operator has given the local cluster, or an empty text. */
export function givenName() {
  return engine?.local_cluster_name ?? "";
}

/** Return the name of the local cluster, or its id if it has none. Empty until the engine has responded. */
export function clusterName() {
  return givenName() || (engine?.local_cluster_id ?? "");
}

/** Return the name of a side of a link, LOCAL or REMOTE, for a sentence. */
export function sideName(side) {
  return `the ${side.toLowerCase()} cluster`;
}

/** Return the class that sets the colour of the local cluster. */
export function hue() {
  if (!clusterName()) return "";
  const sum = [...clusterName()].reduce((total, char) => (total * 19 + char.codePointAt(0)) % 9973, 0);
  return `hue-${sum % HUES}`;
}

/** Describe the name of the local cluster as a badge. */
export function clusterBadge() {
  if (!clusterName()) return null;
  return h("span", { class: `cluster ${hue()}` }, h("span", { class: "unseen" }, "Cluster "), clusterName());
}
