"""Invariant 4: there is a way out. An operator who does what `status` advises gets a healthy link."""

import re
import shlex
import time

from clusterlink_engine.cli.main import make_parser
from tests.operators import rest
from tests.operators.effects import CHECKED
from tests.operators.scene import LINK, REMOTE, TOPIC_FILTERS, Violation

# The engine needs a moment to see that a cause is gone.
_THINKING_SECONDS = 2.0

# These are reminders. They end by themselves, but only after minutes.
_REMINDERS = ("SWITCHOVER_WARNINGS",)


def recover(play):
    """Repair the machines, end all pauses, follow the advice, and show that each mirror topic copies again."""
    _repair(play)
    tried, first_seen = set(), {}
    end = time.monotonic() + play.max_wait
    while problems := _problems(play):
        problem, now = problems[0], time.monotonic()
        advised = [
            (one, line) for one in problems for line in _advice(one, play.scene) if (one.code, line) not in tried
        ]
        if advised and now - first_seen.setdefault((advised[0][0].code, advised[0][1]), now) > _THINKING_SECONDS:
            tried.add((advised[0][0].code, advised[0][1]))
            play.do(advised[0][1], note=f"advice for {advised[0][0].code}")
            end = time.monotonic() + play.max_wait
        elif now > end:
            raise Violation(4, f"no way out of {problem.code}", f"{problem.title}. {problem.reason} {problem.help}")
        else:
            play.come_to_rest()
            time.sleep(0.1)
    for mirror in play.scene.mirrors.values():
        if mirror.is_copying:
            play.do(f"write {mirror.source}", note="does it copy?")


def _problems(play):
    """Return the problems of `status`. It has to show one soon if a mirror topic does not copy."""
    end = time.monotonic() + _THINKING_SECONDS
    while True:
        problems = [one for one in play.stage.engine.status().problems if one.code not in _REMINDERS]
        idle = [mirror for mirror in play.scene.mirrors.values() if not (mirror.is_stopped or mirror.is_copying)]
        if problems or not idle:
            return problems
        if time.monotonic() > end:
            raise Violation(4, "status hides a problem", idle[0])
        play.come_to_rest()


def _repair(play):
    if REMOTE not in play.scene.running:
        play.do("start remote", note="recovery")
    if play.scene.is_cut:
        play.do("mend network", note="recovery")
    if play.scene.link and play.scene.link.paused:
        play.do(f"clusterlink link resume {LINK}", note="recovery")
    play.come_to_rest()
    for mirror in play.scene.mirrors.values():
        if mirror.is_pending and rest.may_wait(play.scene, mirror):  # `status` advises this after 45 seconds.
            play.do(f"clusterlink mirror promote {mirror.name} --cancel", note="recovery")
    for mirror in play.scene.mirrors.values():
        if mirror.message.paused and not mirror.is_stopped:
            play.do(f"clusterlink mirror resume {mirror.name}", note="recovery")


def _advice(problem, scene):
    """Yield the commands that change something and that a problem advises, in its order."""
    quoted = re.findall(r"`(clusterlink [^`]+)`", f"{problem.reason} {problem.help}")
    for line in [*(action.command for action in problem.actions), *quoted]:
        words = [word for word in shlex.split(line)[1:] if word != "--dry-run"]
        parser = make_parser().parse_args(words).parser
        if parser.prog.removeprefix("clusterlink ") in CHECKED:
            yield shlex.join(["clusterlink", *words, *["--yes"] * bool(parser.option("--yes"))])
    # Advice in words.
    if problem.state == "TOPIC_EXISTS_ERROR" and (found := re.search(r'"([\w.-]+)"', problem.reason)):
        name = found[1].removeprefix(scene.properties["cluster.link.prefix"])
        yield f"clusterlink link update {LINK} --exclude-topics {','.join([*scene.filters(TOPIC_FILTERS, 'EXCLUDE'), name])}"
    if problem.code == "TOPICS_NOT_COPIED":
        names = re.findall(r"[:,] ([\w.-]*\w)(?=[,.]| and)", problem.reason)
        yield f"clusterlink link update {LINK} --exclude-topics {','.join([*scene.filters(TOPIC_FILTERS, 'EXCLUDE'), *names])}"
    if problem.code == "GATEWAY_SILENT":  # It was stopped while it could not reach the engine.
        yield "start gateway"
    if problem.code == "ROUTE_LEFT_BEHIND" and scene.route and scene.route.gateways:  # The clients are to stay.
        yield "stop gateway"
    if problem.code in ("NO_GATEWAY", "ROUTE_LEFT_BEHIND"):
        yield f"clusterlink route delete {problem.name}"
