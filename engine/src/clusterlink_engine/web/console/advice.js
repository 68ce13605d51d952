/** Display the advice of the engine: each action becomes a button, a link, or its command. */

import { call } from "./api.js";
import { change } from "./commands/changes.js";
import { checkLink, pauseLink } from "./commands/link.js";
import { failBack, failOver } from "./commands/recovery.js";
import { restore } from "./commands/restore.js";
import { may } from "./commands/roles.js";
import { cancelSwitchover } from "./commands/switchover.js";
import { cancelTopic, clearWarnings, rebuildTopic } from "./commands/topic.js";
import { h } from "./dom.js";
import { announce, buttonClass, commandLine } from "./parts.js";
import { address } from "./router.js";

/**
 * How the console offers an action, by its code. The engine decides which actions help, and in which order.
 *
 * `page` returns the path of a page, and `tab` names a tab of it. `run` opens a dialog for a problem, or with
 * `isForMany` for several of one link.
 */
const ACTIONS = {
  DESCRIBE: { page: ({ link, name }) => ["links", link, "topics", name] },
  LIST_MIRROR_TOPICS: { page: ({ link }) => ["links", link], tab: "topics" },
  LIST_TASKS: { page: ({ link }) => ["links", link], tab: "tasks" },
  CHECK_LINK: { role: "viewer", isForMany: true, asksNothing: true, run: ([{ link }]) => checkLink(link) },
  PAUSE_LINK: { role: "operator", run: reading("LinkService/GetLink", pauseLink) },
  FAILOVER_ALL: { role: "operator", run: ([{ link }], done) => failOver(link, done) },
  FAILBACK: { role: "operator", run: ([{ link }], done) => failBack(link, done) },
  FAILOVER: changing("FAILOVER"),
  ACKNOWLEDGE: changing("ACKNOWLEDGE"),
  CANCEL: { role: "operator", run: ([problem], done) => cancelTopic(problem, done) },
  REBUILD: { role: "admin", run: ([problem], done) => rebuildTopic(problem, done) },
  CLEAR_WARNINGS: { role: "operator", run: reading("MirrorTopicService/GetMirrorTopic", clearWarnings) },
  RESTORE: { role: "operator", run: ([problem], done) => restore(problem, done) },
  UNDO_FAILOVER: {
    role: "operator",
    isForMany: true,
    run: ([{ link }], done) => restore({ link }, done, "UNDO_FAILOVER"),
  },
  REPAIR: { role: "admin", run: ([problem], done) => restore(problem, done, "REPAIR") },
  TRIM: { role: "admin", run: ([problem], done) => restore(problem, done, "TRIM") },
  DESCRIBE_ROUTE: { page: ({ name }) => ["routes", name] },
  CANCEL_SWITCHOVER: { role: "operator", run: ([problem], done) => cancelSwitchover(problem, done) },
};

/**
 * Describe the help and the actions for a problem, or for several mirror topics with the same one.
 *
 * @param {Array<object>} problems Problems with the same code and link.
 * @param {{role: string, path: string[], status: object, refresh: function(): void}} context Context of the page.
 */
export function advice(problems, context) {
  const [{ help, actions }] = problems;
  const isAlone = problems.length === 1;
  const isCommon = ({ code }) =>
    ACTIONS[code]?.isForMany && problems.every((one) => one.actions.some((other) => other.code === code));
  const offered = isAlone ? actions : actions.filter(isCommon);
  return [
    help && h("p", { class: "advice" }, help),
    h(
      "div",
      { class: "actions" },
      offered.map((action) => control(action, problems, context)),
    ),
    offered.filter(({ code }) => !ACTIONS[code]).map(spelledOut),
    runbook(problems[0].runbook, context.status.value?.engine.repository_url),
    isAlone &&
      actions.length > 0 &&
      h("details", null, h("summary", null, "On the command line"), actions.map(spelledOut)),
  ];
}

/** Describe the runbook of a problem. It is a link if the engine knows where the manual is. */
function runbook(path, repository) {
  if (!path) return null;
  const site = repository && `${repository.replace(/\/$/, "")}/${path}`;
  const name = site ? h("a", { site, target: "_blank", rel: "noreferrer" }, path) : h("code", null, path);
  return h("p", { class: "help" }, "Runbook: ", name);
}

function control({ code, label, effect }, problems, { role, path, query, refresh }) {
  const action = ACTIONS[code];
  if (action?.page) {
    const page = action.page(problems[0]);
    const isHere = address(page) === address(path);
    if (isHere && !action.tab) return null;
    const href = address(page, { ...(isHere && query), tab: action.tab });
    return href !== address(path, query) && h("a", { key: code, class: "button", href }, label);
  }
  if (!action || !may(role, action.role)) return null;
  const onclick = () => action.run(problems, refresh);
  const text = action.asksNothing ? label : `${label}\u00a0…`;
  return h("button", { key: code, type: "button", class: buttonClass(code), title: `This ${effect}.`, onclick }, text);
}

function spelledOut({ label, effect, command }) {
  return [h("p", { class: "help" }, h("strong", null, label), `: ${effect}.`), commandLine(command)];
}

function changing(action) {
  const target = (problems) => ({ link: problems[0].link, names: problems.map(({ name }) => name) });
  return { role: "operator", isForMany: true, run: (problems, done) => change(action, target(problems), done) };
}

/** Return a function that reads the object of a problem, and opens a dialog for it. */
function reading(method, open) {
  return async ([{ name }], done) => {
    try {
      open(await call(method, { name }), done);
    } catch (error) {
      announce(error.message);
    }
  };
}
