"""Invariant 4: there is a way out. An operator who does what `status` advises gets a healthy link."""

import re
import shlex
import time

from clusterlink_engine.cli.main import make_parser
from tests.operators import rest
from tests.operators.effects import CHECKED
from tests.operators.repertoire import all_commands
from tests.operators.scenes import REQUIRED
from tests.operators.snapshot import LINK, REMOTE, TOPIC_FILTERS, Violation

# The engine needs a moment to see that a cause is gone.
_THINKING_SECONDS = 2.0

# These are reminders. They end by themselves, but only after minutes.
_REMINDERS = ("SWITCHOVER_WARNINGS",)

_NO_SET_ASIDE = re.compile(r"the engine lacks [A-Z_, ]+ on the local topic")
_GRANT = "grant the optional rights"


def recover(play):
    """Repair the machines, end all pauses, follow the advice, and show that each mirror topic copies again."""
    _repair(play)
    tried, first_seen = set(), {}
    end = time.monotonic() + play.max_wait
    while problems := _problems(play):
        problem, now = problems[0], time.monotonic()
        advised = [
            (one, line) for one in problems for line in _advice(one, play.snapshot) if (one.code, line) not in tried
        ]
        if advised and now - first_seen.setdefault((advised[0][0].code, advised[0][1]), now) > _THINKING_SECONDS:
            tried.add((advised[0][0].code, advised[0][1]))
            _follow(play, advised[0][1], note=f"advice for {advised[0][0].code}")
            end = time.monotonic() + play.max_wait
        elif now > end:
            raise Violation(4, f"no way out of {problem.code}", f"{problem.title}. {problem.reason} {problem.help}")
        else:
            play.come_to_rest()
            time.sleep(0.1)
    for mirror in play.snapshot.mirrors.values():
        if mirror.is_copying:
            play.do(f"write {mirror.source}", note="does it copy?")
    for mirror in play.snapshot.mirrors.values():
        if mirror.message.source_topic in play.consumers.sides:
            play.do(f"read {mirror.place if mirror.is_stopped else mirror.source}", note="does the group skip?")


def _follow(play, line, note):
    """Play a piece of advice, and that of its refusal."""
    if (
        not play.do(line, note)
        and play.command
        and _NO_SET_ASIDE.search(play.command.text + play.command.printed.stdout)
    ):
        play.do(_GRANT, note)
        play.do(line, note)


def _problems(play):
    """Return the problems of `status`. It has to show one soon if a mirror topic does not copy."""
    end = time.monotonic() + _THINKING_SECONDS
    while True:
        problems = [one for one in play.stage.engine.status().problems if not _is_accepted(play, one)]
        idle = [mirror for mirror in play.snapshot.mirrors.values() if not (mirror.is_stopped or mirror.is_copying)]
        if problems or not idle:
            return problems
        if time.monotonic() > end:
            raise Violation(4, "status hides a problem", idle[0])
        play.come_to_rest()


def _is_accepted(play, problem):
    """Return whether an operator lives with a problem. One who grants no optional rights has chosen to keep no history."""
    lacks_history = problem.code == "ENGINE_WARNING" and "Events are not stored" in problem.reason
    if problem.code == "RECORDS_WAITING":  # The ledger does not know replays, so invariant 8 sees to them.
        return True
    if problem.state == "SCHEMA_VERSIONS_DIFFER":  # Only the owners of a subject can choose, and all stays readable.
        return True
    return problem.code in _REMINDERS or (lacks_history and play.stage.scene.permissions == REQUIRED)


def _repair(play):
    if REMOTE not in play.snapshot.running:
        play.do("start remote", note="recovery")
    if play.snapshot.is_cut:
        play.do("mend network", note="recovery")
    if play.snapshot.link and play.snapshot.link.paused:
        play.do(f"clusterlink link resume {LINK}", note="recovery")
    play.come_to_rest()
    for mirror in play.snapshot.mirrors.values():
        if mirror.is_pending and rest.may_wait(play.snapshot, mirror):  # `status` advises this after 45 seconds.
            play.do(f"clusterlink mirror promote {mirror.name} --cancel", note="recovery")
    for mirror in play.snapshot.mirrors.values():
        if mirror.message.paused and not mirror.is_stopped:
            play.do(f"clusterlink mirror resume {mirror.name}", note="recovery")


def _advice(problem, snapshot):
    """Yield the commands that change something and that a problem advises, in its order."""
    quoted = re.findall(r"`(clusterlink [^`]+)`", f"{problem.reason} {problem.help}")
    # A command without arguments is only named, not advised.
    quoted = [line for line in quoted if line.removeprefix("clusterlink ") not in all_commands()]
    for line in [*(action.command for action in problem.actions), *quoted]:
        words = [word for word in shlex.split(line)[1:] if word != "--dry-run"]
        parser = make_parser().parse_args(words).parser
        if parser.prog.removeprefix("clusterlink ") in CHECKED:
            yield shlex.join(["clusterlink", *words, *["--yes"] * bool(parser.option("--yes"))])
    # Advice in words.
    if _NO_SET_ASIDE.search(problem.reason):
        yield _GRANT
    if problem.state == "TOPIC_EXISTS_ERROR" and (found := re.search(r'"([\w.-]+)"', problem.reason)):
        yield _excluding(snapshot, [found[1].removeprefix(snapshot.properties["cluster.link.prefix"])])
    if problem.code == "TOPICS_NOT_COPIED":
        yield _excluding(snapshot, re.findall(r"[:,] ([\w.-]*\w)(?=[,.]| and)", problem.reason))
    if problem.code == "GATEWAY_SILENT":  # It was stopped while it could not reach the engine.
        yield "start gateway"
    if problem.code == "ROUTE_LEFT_BEHIND" and snapshot.route and snapshot.route.gateways:  # The clients are to stay.
        yield "stop gateway"
    if problem.code in ("NO_GATEWAY", "ROUTE_LEFT_BEHIND"):
        yield f"clusterlink route delete {problem.name}"


def _excluding(snapshot, names):
    excluded = [*snapshot.filters(TOPIC_FILTERS, "EXCLUDE"), *names]
    return f"clusterlink link update {LINK} --exclude-topics {','.join(excluded)}"
