"""The engine, which suspends itself when it has stored a phase of a route: `python stopping_engine.py FILE serve ...`.

Most phases last only milliseconds, so a test could not hit them from outside. The file names the phase, and is removed at
the stop. While it names ROLLING_BACK, the point of no return cannot be stored, so that the test has time to cancel.
"""

import asyncio
import os
import signal
import sys
from pathlib import Path

from clusterlink_engine.base.errors import StateUnavailableError
from clusterlink_engine.cli.main import main
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.routes import Route, RoutePhase
from clusterlink_engine.state.topic import StateTopic


def arm(file):
    write = StateTopic.write

    async def stopping(self, changes):
        phase = RoutePhase(file.read_text()) if file.exists() else None
        is_finishing = any(isinstance(one, MirrorTopic) and one.phase is Phase.FINISHING for one in changes.values())
        if is_finishing and phase is RoutePhase.ROLLING_BACK:
            raise StateUnavailableError("The test wants a rollback.")
        await write(self, changes)
        if any(isinstance(one, Route) and one.phase is phase for one in changes.values()):
            file.unlink()
            if phase is RoutePhase.PREPARING:  # The call that has started it still needs its response.
                asyncio.get_running_loop().call_later(0.1, os.kill, os.getpid(), signal.SIGSTOP)
            else:
                os.kill(os.getpid(), signal.SIGSTOP)

    StateTopic.write = stopping


if __name__ == "__main__":
    arm(Path(sys.argv[1]))
    sys.exit(main(sys.argv[2:]))
