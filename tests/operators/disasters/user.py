"""An operator who knows only what the commands print, and does as they say."""

import re
import shlex
import threading
import time

from clusterlink_engine.cli.main import make_parser
from tests.operators.disasters.applications import LAGGING
from tests.operators.disasters.verdicts import violation
from tests.operators.snapshot import LINK

_EXIT_WAITING = 3
_TIMEOUT_SECONDS = 20  # Then the operator presses Ctrl-C, and reads what the command waits for.
_READING_SECONDS = 1  # The engine needs a moment to see that a cause is gone.
_HESITATING_SECONDS = 10  # For a problem that may end by itself.
_RETRY_SECONDS = 5
_LOOK_SECONDS = 0.25
_MAX_PASTES = 15
_MAX_ATTEMPTS = 6

_END_OF_FILTERS = f"clusterlink link update {LINK} --config auto.create.mirror.topics.enable=false"
_ONLY_READING = ("list", "describe", "check", "verify", "readiness", "status", "events")
_CUTOVERS = ("mirror promote", "mirror reverse-and-start")
_MOVES = ("failover", "mirror failover", "failback", *_CUTOVERS)
_START = re.compile(r"Start consumers, then producers, at (\w+)")
_OUTAGE = re.compile(r"DOWN|not checked yet")
_LET_WORK = re.compile(rf"{LAGGING}\W+ has not")
_GIVING_UP = re.compile(r"clusterlink (link pause|(mirror )?failover(?!.* --undo))")
_STOP = re.compile(r"stop the (test )?applications", re.IGNORECASE)


class User:
    """Operator of all sites.

    Attributes:
        paused: Sites at which the operator has paused the link.
        kill_after: Seconds after the start of the next command at which its engine is killed, or None.
    """

    def __init__(self, sites, applications, say, max_wait):
        self._sites, self._applications, self._say, self._max_wait = sites, applications, say, max_wait
        self.paused = set()
        self.kill_after = None
        self._promoted = set()

    def run(self, site, words):
        """Run a command, stop and move applications as it says, and return whether it has succeeded.

        Raises:
            Violation: It does not end, although all applications have stopped.
        """
        options = make_parser().parse_args(words)
        name = options.parser.prog.removeprefix("clusterlink ")
        words = [*words, *["--yes"] * bool(options.parser.option("--yes"))]
        before = self._homes(site)
        if name in _CUTOVERS:
            if not self._applications.partitions.keys() <= {flow.topic for flow in self._sites.flows(site)}:
                self._say("Left out, because a topic has no mirror yet.")
                return False
            self._applications.stop()
        printed, text = self._until_done(site, words)
        if printed.code == 0:
            self._note(site, name, options)
        if name in _MOVES:
            told, after = _START.search(text), self._homes(site)
            homes = {told[1]} if told else after if after != before else set()
            if len(homes) == 1 and self._applications.site not in homes:
                self._applications.move(*homes, is_orderly="failover" not in name)
                self._say(f"The applications move to {self._applications.site}.")
        return printed.code == 0

    def _homes(self, site):
        return {flow.home for flow in self._sites.flows(site)}

    def _until_done(self, site, words):
        """Repeat a command as long as the operator can remove what it waits for. Return its last outcome and all text."""
        told, has_interrupted = "", False
        for _ in range(_MAX_ATTEMPTS):
            was_killed = self.kill_after is not None
            printed = self._attempt(site, words, self._max_wait if has_interrupted else _TIMEOUT_SECONDS)
            text = " ".join(f"{printed.stdout} {printed.stderr}".split())
            told += text
            if "failed unexpectedly" in text:
                raise violation("the engine crashes", text)
            if printed.was_interrupted and site in self.paused and f"link resume {LINK}" in text:
                self.run(site, ["link", "resume", LINK])
                continue
            if printed.was_interrupted and has_interrupted:
                raise violation("a command does not end", f"{shlex.join(words)}: {text}")
            is_waiting = printed.was_interrupted or printed.code == _EXIT_WAITING
            if printed.code == 0 or not (is_waiting or was_killed):
                break
            if printed.was_interrupted or _STOP.search(text):
                self._applications.stop()
            if printed.was_interrupted or "producer" in text:
                self._applications.stop_producers()
            if _LET_WORK.search(text):
                self._applications.read(LAGGING)
            has_interrupted |= printed.was_interrupted
        return printed, told

    def _attempt(self, site, words, seconds):
        killing = None
        if self.kill_after is not None:
            killing, self.kill_after = threading.Timer(self.kill_after, self._sites.restart_engine, [site]), None
            killing.start()
        try:
            printed = self._sites.run(site, words, seconds)
        finally:
            if killing is not None:
                killing.join()
        self._say(f"{printed.stderr}{printed.stdout}" + f"[exit {printed.code}]" * bool(printed.code))
        return printed

    def _note(self, site, name, options):
        if getattr(options, "drill", False) and site != self._applications.site:
            self._applications.in_drill.add(site)
        elif getattr(options, "undo", False):
            self._applications.in_drill.discard(site)
        elif name == "mirror promote":
            self._promoted.add(site)
        elif name == "link pause":
            self.paused.add(site)
        elif name == "link resume":
            self.paused.discard(site)

    def look(self):
        """Return whether `status` is healthy at each site, and the advice, each with the seconds before it is taken."""
        found = {site: self._sites.status(site) for site in self._sites.engines}
        advised = {
            (site, command): seconds
            for site, (_, status) in found.items()
            for command, seconds in _advice(status).items()
        }
        for site in self._promoted:  # "If they need no copy, exclude them in the filters."
            if any(problem["code"] == "TOPICS_NOT_COPIED" for problem in found[site][1].get("problems", ())):
                advised[site, _END_OF_FILTERS] = _READING_SECONDS
        return not any(code for code, _ in found.values()), advised

    def sees_outage(self, site):
        """Return whether the screen of a site says that its source does not respond."""
        return any(_OUTAGE.search(screen["headline"]) for screen in self._sites.status(site)[1]["screens"])

    def follow(self, objections):
        """Paste advice until none is left, `status` is healthy, and the function `objections` yields no violation.

        Raises:
            Violation: That does not happen.
        """
        pasted, due_at, refused = [], {}, None
        end = time.monotonic() + self._max_wait
        while len(pasted) <= _MAX_PASTES:
            (is_healthy, advised), now = self.look(), time.monotonic()
            is_calm = is_healthy and not advised and not any(map(self.sees_outage, self._sites.engines))
            objection = next(objections(), None) if is_calm else None
            if is_calm and objection is None:
                return
            if now > end:
                raise objection or self._dead_end(refused if refused in advised else None)
            due_at = {each: due_at.get(each, now + seconds) for each, seconds in advised.items()}
            step = next((each for each in advised if due_at[each] <= now), None)
            if step is None:
                time.sleep(_LOOK_SECONDS)
            elif self._paste(*step):
                pasted.append(step[1])
                due_at, end = {}, time.monotonic() + self._max_wait
            else:
                refused, due_at[step] = step, time.monotonic() + _RETRY_SECONDS
        raise violation("the advice does not end", ", ".join(pasted[-4:]))

    def _paste(self, site, command):
        self._say(f"Advised at {site}: {command}")
        return self.run(site, shlex.split(command)[1:])

    def _dead_end(self, refused):
        if refused is not None:
            return violation("the advice is refused", f"at {refused[0]}: {refused[1]}")
        codes = {each["code"] for site in self._sites.engines for each in self._sites.status(site)[1]["problems"]}
        return violation("no advice leads to health", ", ".join(sorted(codes)))


def _advice(status):
    """Return the first command of each screen and problem, with the seconds for which the operator hesitates."""
    advised = {}
    for screen in status.get("screens", ()):
        if not _OUTAGE.search(screen["headline"]):  # All machines work, so it will pass.
            advised |= dict.fromkeys(_changing(row.get("command") for row in screen["rows"])[:1], _READING_SECONDS)
    for problem in status.get("problems", ()):
        may_pass = problem.get("ends_by_itself") or problem.get("follows_failover")
        for command in _changing(action.get("command") for action in problem.get("actions", ()))[:1]:
            advised.setdefault(command, _HESITATING_SECONDS if may_pass else _READING_SECONDS)
    return advised


def _changing(commands):
    """Return the commands that change something. No operator fails over or pauses a link while its source works."""
    return [
        command
        for command in filter(None, commands)
        if not set(command.split()[1:4]) & set(_ONLY_READING) and not _GIVING_UP.match(command)
    ]
