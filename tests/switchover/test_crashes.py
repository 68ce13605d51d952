"""The engine or a gateway is killed in each phase. The switchover completes or rolls back, and the applications go on."""

import signal
import sys
from functools import partial
from pathlib import Path

import psutil
import pytest

from clusterlink_engine.model.routes import IRREVERSIBLE, RoutePhase
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until
from tests.switchover import roles
from tests.switchover.applications import Java, Librdkafka

pytestmark = pytest.mark.slow

_ROLES = (roles.IDEMPOTENT, roles.TRANSACTIONAL, roles.COPY, roles.EAGER, roles.KIP_848)
_PHASES = [phase for phase in RoutePhase if phase not in (RoutePhase.READY, RoutePhase.ROLLING_BACK)]


class StoppingEngine(EngineProcess):
    """Engine whose first process suspends itself in a phase."""

    def __init__(self, phase, *arguments, **options):
        super().__init__(*arguments, **options)
        self._phase = phase

    @property
    def command(self):
        usual = super().command
        if self._phase is None:
            return usual
        return [
            sys.executable,
            "-P",
            Path(__file__).with_name("stopping_engine.py"),
            self._phase,
            *usual[usual.index("serve") :],
        ]

    def start(self):
        super().start()
        self._phase = None


def _kill_engine(drill):
    drill.engine.kill()
    drill.engine.start()


def _kill_gateway(drill):
    drill.gateways[0].kill()
    psutil.Process(drill.engine.pid).send_signal(signal.SIGCONT)
    drill.gateways[0].start()


@pytest.mark.parametrize("phase", _PHASES)
@pytest.mark.parametrize("kill", [_kill_engine, _kill_gateway], ids=["engine", "gateway"])
def test_no_record_is_lost_if_a_process_is_killed(new_drill, source_cluster, destination_cluster, kill, phase):
    drill = new_drill(source_cluster, destination_cluster, partial(StoppingEngine, phase))
    drill.link()
    drill.serve()
    drill.start(Librdkafka(_ROLES, drill.directory), Java("4.4.0", _ROLES, drill.directory))
    with drill.measuring():
        drill.command("local", "--no-wait")
        engine = psutil.Process(drill.engine.pid)
        wait_until(lambda: engine.status() == psutil.STATUS_STOPPED, 60, f"the phase {phase}", 0.01)
        kill(drill)
        wait_until(lambda: drill.route()["phase"] == "READY", 120, "the switchover to end", 0.3)
    route = drill.route()
    outcome = route["switchover"]["result"], route["active"]
    print(phase, *outcome, route["switchover"])  # noqa: T201 - with the figures
    completed, rolled_back = ("COMPLETED", "LOCAL"), ("ROLLED_BACK", "REMOTE")
    assert outcome in ([completed] if phase in IRREVERSIBLE else [completed, rolled_back])

    # The crash has left nothing behind that is in the way of the next switchover.
    side = "remote" if outcome == completed else "local"
    # A new gateway knows a member of a group only after its next heartbeat, and the checks refuse until then.
    wait_until(lambda: drill.command(side, "--dry-run"), 60, "the checks to pass", 0.5)
    drill.switch(side)
    drill.finish(side, allows_errors=True)
