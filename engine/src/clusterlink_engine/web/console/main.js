/** The console: finds the page for the address, keeps its data up to date, and draws it. */

import { call, hasToken, signIn, signOut } from "./api.js";
import { clusterBadge, givenName, hue, setEngine } from "./cluster.js";
import { h, render } from "./dom.js";
import { Feed } from "./feed.js";
import { counted, timeOfDay } from "./format.js";
import { icon, to } from "./parts.js";
import { address, place } from "./router.js";
import { events } from "./views/events.js";
import { link } from "./views/link.js";
import { overview } from "./views/overview.js";
import { route } from "./views/route.js";
import { topic } from "./views/topic.js";
import { allTopics } from "./views/topics.js";

const STATUS_MS = 2_000;
// Ages such as "3 min ago" must stay true while no response arrives.
const REDRAW_MS = 1_000;

let status = null;
let view = null;
let feeds = {};
let opened = null;
let isDrawn = true;
let isSignedOut = false;

/** Return the page for a path. */
function viewFor(path) {
  if (path.length === 0) return overview;
  if (["events", "events/all"].includes(path.join("/"))) return events;
  if (path.length === 1 && path[0] === "topics") return allTopics;
  if (path.length === 2 && path[0] === "links") return link;
  if (path.length === 2 && path[0] === "routes") return route;
  if (path.length === 4 && path[0] === "links" && path[2] === "topics") return topic;
  return null;
}

/** Draw soon, once for all changes that come together. */
function changed() {
  if (!isDrawn) return;
  isDrawn = false;
  setTimeout(() => {
    isDrawn = true;
    draw();
  });
}

function refresh() {
  status.refresh();
  for (const feed of Object.values(feeds)) feed.refresh?.();
}

/** Stop to read, because the engine wants a token. */
function askForToken() {
  if (isSignedOut) return;
  isSignedOut = true;
  status.stop();
  stopFeeds();
  render(document.getElementById("page"), signInPage());
  document.getElementById("token").focus();
}

function stopFeeds() {
  for (const feed of Object.values(feeds)) feed.stop?.();
  feeds = {};
}

/** Open the page of the current address, or draw it again if only its query has changed. */
function show() {
  const { path } = place();
  const wanted = JSON.stringify(path);
  if (wanted !== opened) {
    const isFirst = opened === null;
    opened = wanted;
    stopFeeds();
    view = viewFor(path);
    const needed = view?.feeds(path, changed) ?? {};
    feeds = Object.fromEntries(
      Object.entries(needed).map(([name, feed]) => [name, feed.read ? new Feed(feed.read, changed, feed.every) : feed]),
    );
    draw();
    scrollTo(0, 0);
    // Screen readers and the keyboard continue at the new page.
    if (!isFirst) document.querySelector("h1")?.focus();
  } else {
    draw();
  }
}

function draw() {
  if (isSignedOut || [status, ...Object.values(feeds)].some((feed) => feed.error?.code === "UNAUTHENTICATED")) {
    askForToken();
    return;
  }
  const { path, query } = place();
  const count = status.value?.problem_count;
  setEngine(status.value?.engine);
  // The cluster is first, because a narrow tab shows only the start.
  const names = [givenName(), view?.title(path) ?? "Not found", "clusterlink"].filter(Boolean);
  document.title = `${count ? `(${count}) ` : ""}${names.join(" · ")}`;
  const role = status.value?.role; // Until it is known, only what a viewer may do is offered.
  const context = { path, query, role, status, feeds, changed, refresh };
  render(
    document.getElementById("page"),
    header(path),
    h(
      "main",
      { key: `main ${opened}` },
      view?.parent && h("p", { class: "parent" }, view.parent(path)),
      h("h1", { tabindex: -1, class: view?.hasOwnTitle ? "unseen" : null }, view?.title(path) ?? "Not found"),
      stale(),
      view ? view.draw(context) : h("p", null, "There is no such page. ", to([], "Go to the overview.")),
    ),
    footer(),
  );
}

function header([first]) {
  const entry = (path, text, isHere) => h("a", { href: address(path), "aria-current": isHere ? "page" : null }, text);
  return h(
    "header",
    { key: "header", class: hue() },
    h(
      "div",
      null,
      h("p", { class: "product" }, logo(), "clusterlink"),
      clusterBadge(),
      h(
        "nav",
        { "aria-label": "Pages" },
        entry([], "Overview", first === undefined),
        entry(["topics"], "Mirror topics", first === "topics"),
        entry(["events"], "Events", first === "events"),
      ),
      hasToken() && h("button", { type: "button", class: "small", onclick: leave }, "Sign out"),
    ),
  );
}

function logo() {
  return h(
    "svg",
    { viewBox: "0 0 32 32", "aria-hidden": "true" },
    h("rect", { width: 32, height: 32, rx: 7 }),
    h("path", { d: "M7 12h13m-4-4 4 4-4 4M25 20H12" }),
  );
}

/** Describe a warning if the engine does not respond, or refuses new data for the page, because it is old then. */
function stale() {
  const failed = [status, ...Object.values(feeds)].find((feed) => feed.error && (feed === status || feed.value));
  if (!failed) return null;
  const age = failed.at ? ` What you see is from ${timeOfDay(failed.at)}.` : "";
  return h(
    "p",
    { class: "message bad", role: "alert", key: "stale" },
    icon("bad"),
    h("span", null, `${failed.error.message}${age}`),
  );
}

function footer() {
  const engine = status.value?.engine;
  if (!engine) return null;
  const processes = engine.processes
    .map((entry) => `${entry.host} (pid ${entry.pid}, ${counted(entry.shards, "shard")})`)
    .join(", ");
  return h(
    "footer",
    { key: "footer" },
    `Engine ${engine.version}, cluster ${engine.local_cluster_id}. Processes: ${processes || "none"}`,
  );
}

function signInPage() {
  const submitted = (event) => {
    event.preventDefault();
    const field = document.getElementById("token");
    signIn(field.value.trim());
    field.value = "";
    start();
  };
  return h(
    "main",
    { class: "sign-in", key: "sign in" },
    h("h1", null, "Sign in"),
    h(
      "form",
      { onsubmit: submitted },
      hasToken() &&
        h(
          "p",
          { class: "message bad", role: "alert" },
          icon("bad"),
          h("span", null, "The engine does not know this token."),
        ),
      h("label", { for: "token" }, "Token"),
      h("input", {
        id: "token",
        type: "password",
        autocomplete: "current-password",
        required: true,
        "aria-describedby": "token-help",
      }),
      h(
        "p",
        { class: "help", id: "token-help" },
        "An administrator creates one with: clusterlink token new NAME --role operator. Closing this tab forgets it.",
      ),
      h("button", { type: "submit", class: "main" }, "Sign in"),
    ),
  );
}

function leave() {
  signOut();
  start();
}

function start() {
  status?.stop();
  stopFeeds();
  opened = null;
  isSignedOut = false;
  status = new Feed((signal) => call("EngineService/GetStatus", {}, signal), changed, STATUS_MS);
  show();
}

addEventListener("hashchange", show);
setInterval(() => document.hidden || changed(), REDRAW_MS);
start();
