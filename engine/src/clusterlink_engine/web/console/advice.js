/** What a problem means, and what an operator can do about it. */

import { call } from "./api.js";
import { change } from "./commands/changes.js";
import { checkLink } from "./commands/link.js";
import { cancelTopic, clearWarnings, rebuildTopic } from "./commands/topic.js";
import { announce } from "./parts.js";

const TONES = { STOPPED: "bad", SILENT: "bad", PERMISSION: "warning", DOUBTFUL: "warning" };

// A mirror topic in one of these states has begun an operation that should have ended.
const PENDING = /^(PENDING_|CREATING|DETACHING|DELETING)/;

/**
 * Texts for each kind of problem. `title` gets the name of the object, and `many` how many mirror topics there are.
 * `actions` names the functions of `ACTIONS` that help.
 */
const KINDS = {
  engine: { title: () => "The engine does not work normally" },
  gone: { title: () => "An engine process is gone" },
  unreachable: {
    title: (name) => `The source of ${name} does not respond`,
    help:
      "If the source will be back soon, wait: copying continues by itself. If your applications must go on now, " +
      "fail over.",
    actions: ["failOverAll", "check"],
  },
  failedLink: {
    title: (name) => `The link ${name} has failed`,
    help:
      "Copying continues as soon as the link has the right bootstrap servers, and a valid password or certificate. " +
      "The check shows what is wrong.",
    actions: ["check"],
  },
  partlyUnreadable: {
    title: (name) => `Some partitions of the source of ${name} cannot be read`,
    help: "All others are copied. These continue by themselves as soon as they have a leader that responds.",
    actions: ["check"],
  },
  remoteMirrors: {
    title: (name) => `The cluster with the mirrors of ${name} does not respond`,
    help:
      "The sources are on the local cluster and keep all records. " +
      "Copying continues as soon as the other one responds.",
    actions: ["check"],
  },
  permission: {
    title: (name) => `${name} lacks a permission`,
    help: "The check of the link shows what is missing, and the commands that grant it.",
    actions: ["check"],
  },
  login: {
    title: (name) => `New connections of ${name} are refused`,
    help: "Copying continues with existing connections. Give the link a valid password or certificate.",
    actions: ["check"],
  },
  task: { title: (name) => `${name} has errors`, help: "The next run tries again.", actions: ["check"] },
  failed: {
    title: (name) => `Mirror topic ${name} has failed`,
    many: (count) => `${count} mirror topics have failed`,
    help: "Rebuild it to copy it again from the source, or fail over to continue with the records that it has.",
    actions: ["rebuild", "failOver"],
  },
  unreadable: {
    title: (name) => `Mirror topic ${name} cannot read its source`,
    many: (count) => `${count} mirror topics cannot read their sources`,
    help: "Copying continues by itself as soon as the source responds.",
    actions: ["failOver", "check"],
  },
  waiting: {
    title: (name) => `Mirror topic ${name} waits`,
    many: (count) => `${count} mirror topics wait`,
    help: "If the source is down, a promote or reverse waits for it. Fail over to end it now, or cancel it.",
    actions: ["failOver", "cancel"],
  },
  late: {
    title: (name) => `Mirror topic ${name} is late`,
    many: (count) => `${count} mirror topics are late`,
    help: "Its partitions show what it waits for, for example an open transaction.",
  },
  different: {
    title: (name) => `Mirror topic ${name} may differ from its source`,
    many: (count) => `${count} mirror topics may differ from their sources`,
    help: "Compare it with its source. If both are equal, clear the warnings.",
    actions: ["clear"],
  },
};

const ACTIONS = {
  check: { label: "Check the link", role: "viewer", run: ([{ link }]) => checkLink(link) },
  failOverAll: {
    label: "Fail over all",
    role: "operator",
    run: ([{ link }], done) => change("FAILOVER", { link, all: true }, done),
  },
  failOver: {
    label: "Fail over",
    role: "operator",
    run: (problems, done) => change("FAILOVER", { link: problems[0].link, names: problems.map(nameOf) }, done),
  },
  rebuild: { label: "Rebuild", role: "admin", run: ([problem], done) => onTopic(problem, rebuildTopic, done) },
  cancel: { label: "Cancel", role: "operator", run: ([problem], done) => onTopic(problem, cancelTopic, done) },
  clear: { label: "Clear warnings", role: "operator", run: ([problem], done) => onTopic(problem, clearWarnings, done) },
};
const FOR_MANY = ["check", "failOver", "failOverAll"];

/** Return the tone of a problem for its icon. */
export function toneOfProblem(problem) {
  return TONES[problem.severity] ?? "warning";
}

/** Return the kind of a problem. Mirror topics of one link with the same kind are shown together. */
export function kindOf({ kind, severity, state }) {
  if (kind === "engine") return state === "PROCESS_GONE" ? "gone" : "engine";
  if (severity === "PERMISSION") return state === "LOGIN_REFUSED" ? "login" : "permission";
  if (kind === "link") {
    if (severity === "STOPPED") return "failedLink";
    if (severity === "DOUBTFUL") return "remoteMirrors";
    return state === "PARTLY_SILENT" ? "partlyUnreadable" : "unreachable";
  }
  if (kind === "task") return "task";
  if (PENDING.test(state)) return "waiting";
  if (severity === "STOPPED") return "failed";
  if (severity === "SILENT") return "unreadable";
  return state === "ACTIVE" ? "late" : "different";
}

/**
 * Return what to show for a problem, or for several mirror topics with the same one.
 *
 * @param {Array<object>} problems Problems of the same kind.
 * @param {function(): void} done Called after a command.
 * @returns {{title: string, help: string, actions: Array<{label: string, role: string, run: function(): void}>}}
 */
export function advice(problems, done) {
  const { title, many, help = "", actions = [] } = KINDS[kindOf(problems[0])];
  const isAlone = problems.length === 1;
  const [{ kind, name, link }] = problems;
  const subject = kind === "task" ? `${name} of the link ${link}` : name;
  return {
    title: isAlone ? title(subject) : `${many(problems.length)} (link ${link})`,
    help,
    actions: actions
      .filter((id) => isAlone || FOR_MANY.includes(id))
      .map((id) => {
        const { label, role, run } = ACTIONS[id];
        return { label: id === "check" ? label : `${label}\u00a0…`, role, run: () => run(problems, done) };
      }),
  };
}

function nameOf({ name }) {
  return name;
}

async function onTopic({ name, link }, open, done) {
  try {
    open(await call("MirrorTopicService/GetMirrorTopic", { name, link }), done);
  } catch (error) {
    announce(error.message);
  }
}
