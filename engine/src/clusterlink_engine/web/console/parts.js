/** Small parts that several pages share: icons, states, links and messages. */

import { h } from "./dom.js";
import { number } from "./format.js";
import { codeTag, plainName, splitCode } from "./names.js";
import { address } from "./router.js";

const SHOWN = 10;

// Actions that can lose records, or delete something.
const DESTRUCTIVE = ["DELETE", "FAILOVER", "FAILOVER_ALL", "REBUILD", "RESTORE", "TRIM"];

// Each severity has a shape of its own, because not all users can tell the colours apart.
const ICONS = {
  good: "M5 12.5 10 17 19 7",
  bad: "M7 7 17 17M17 7 7 17",
  warning: "M12 6v8M12 17.5v.5",
  neutral: "M7 12h10",
  busy: "M12 7v5l3.5 2",
};

const TONES = {
  good: ["ACTIVE", "COPYING", "PRESENT", "READY", "IN_SYNC"],
  bad: [
    "FAILED",
    "LINK_FAILED",
    "UNAVAILABLE",
    "SOURCE_UNAVAILABLE",
    "SILENT",
    "PARTLY_SILENT",
    "MISSING",
    "DATA_LOSS",
    "LINK_UNAVAILABLE",
    "NOT_READY",
  ],
  warning: ["DEGRADED", "WARNING", "IN_ERROR", "WAITING", "PAUSED", "LINK_PAUSED", "FAILURE"],
  busy: [
    ...["PROBING", "CREATING", "SEEDING", "PENDING_STOPPED", "PENDING_SYNCHRONIZE", "PENDING_MIRROR"],
    ...["PENDING_SETUP_FOR_RESTORE", "PENDING_RESTORE"],
  ],
};

/** Return the tone of a state: good, bad, warning, busy or neutral. */
export function toneOf(state) {
  return Object.keys(TONES).find((tone) => TONES[tone].includes(state)) ?? "neutral";
}

/** Describe the icon of a tone. The text beside it has the meaning. */
export function icon(tone) {
  return h(
    "svg",
    { class: `icon ${tone}`, viewBox: "0 0 24 24", "aria-hidden": "true" },
    h("circle", { cx: 12, cy: 12, r: 11 }),
    h("path", { d: ICONS[tone] }),
  );
}

/** Describe a state: an icon and its name. */
export function state(name, tone = toneOf(name)) {
  return name ? h("span", { class: "state" }, icon(tone), name.replaceAll("_", " ")) : "";
}

/** Describe sentences of the engine, in which commands are between backticks. */
export function prose(text) {
  return text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? h("code", null, part) : part));
}

/** Describe an error of the engine: its plain name, its text and its code. By default the text begins with the code. */
export function errorText(message, given = "") {
  const [code, text] = given ? [given, message] : splitCode(message);
  return code ? [h("strong", null, `${plainName(code)}. `), prose(text), " ", codeTag(code)] : prose(text);
}

/** Return the class of the button for an action, by its code. */
export function buttonClass(action) {
  return DESTRUCTIVE.includes(action) ? "destructive" : null;
}

/** Describe the mark of a link, mirror topic or route that Terraform manages. */
export function terraformMark(object) {
  const title = "Managed by Terraform. An apply can undo changed settings, but never a failover.";
  return object?.is_managed_by_terraform ? [" ", h("span", { class: "mark", title }, "Terraform")] : null;
}

/** Return the entry for `facts` that says whether Terraform manages an object. */
export function managedBy(object) {
  const mark = terraformMark(object);
  const help = "An apply can undo changed settings, but never a failover.";
  return ["Managed by", mark && [mark, h("p", { class: "help" }, help)]];
}

/** Describe a link to a page. */
export function to(path, text, query) {
  return h("a", { href: address(path, query) }, text);
}

/** Describe a link to the page of a mirror topic. */
export function toTopic(link, name) {
  return to(["links", link, "topics", name], name);
}

/** Describe a section with a heading. */
export function section(title, ...children) {
  return h("section", { key: `section ${title}` }, h("h2", null, title), ...children);
}

/** Describe a list of names and values. Entries without a value are left out. */
export function facts(entries) {
  return h(
    "dl",
    { class: "facts" },
    entries
      .filter(([, value]) => value !== "" && value != null)
      .map(([name, value]) => h("div", null, h("dt", null, name), h("dd", null, value))),
  );
}

/** Describe what is shown instead of data that is not there: the error, or that it is being loaded. */
export function missing(feed) {
  if (feed?.error) return problem(feed.error.message);
  return h("p", { class: "quiet" }, "Loading …");
}

/** Describe an error message. */
export function problem(message) {
  return h("p", { class: "message bad", role: "alert" }, icon("bad"), h("span", null, message));
}

/** Describe a warning. */
export function caution(message) {
  const content = typeof message === "string" ? prose(message) : message;
  return h("p", { class: "message warning" }, icon("warning"), h("span", null, content));
}

/** Describe a list with the first of some entries, and the number of the others. */
export function someOf(entries, describe) {
  return h(
    "ul",
    null,
    entries.slice(0, SHOWN).map((entry) => h("li", null, describe(entry))),
    entries.length > SHOWN && h("li", null, `and ${number(entries.length - SHOWN)} more`),
  );
}

/** Describe a command for the command line, with a button that copies it. */
export function commandLine(command) {
  if (!command) return null;
  // Browsers allow this only for pages from this machine or with TLS.
  const copy = navigator.clipboard
    ? h("button", { type: "button", class: "small", onclick: (event) => copied(event, command) }, "Copy")
    : null;
  return h("div", { class: "command" }, h("code", { tabindex: 0 }, command), copy);
}

async function copied({ currentTarget }, command) {
  await navigator.clipboard.writeText(command);
  announce("Copied.");
  currentTarget?.focus();
}

let silence = 0;

/** Show a short message at the bottom of the page, which screen readers read aloud. */
export function announce(message) {
  const notice = document.getElementById("notice");
  notice.textContent = message;
  notice.className = "shown";
  clearTimeout(silence);
  silence = setTimeout(() => {
    notice.className = "";
  }, 8000);
}
