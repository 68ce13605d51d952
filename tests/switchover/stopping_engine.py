"""The engine, which suspends itself once when it has stored a phase of a route: `python stopping_engine.py PHASE serve ...`.

Most phases last only milliseconds, so a test could not hit them from outside.
"""

import asyncio
import os
import signal
import sys

from clusterlink_engine.cli.main import main
from clusterlink_engine.model.routes import Route, RoutePhase
from clusterlink_engine.state.topic import StateTopic


def arm(phase):
    write = StateTopic.write

    async def stopping(self, changes):
        await write(self, changes)
        if any(isinstance(record, Route) and record.phase is phase for record in changes.values()):
            StateTopic.write = write
            if phase is RoutePhase.PREPARING:  # The call that has started it still needs its response.
                asyncio.get_running_loop().call_later(0.1, os.kill, os.getpid(), signal.SIGSTOP)
            else:
                os.kill(os.getpid(), signal.SIGSTOP)

    StateTopic.write = stopping


if __name__ == "__main__":
    arm(RoutePhase(sys.argv[1]))
    sys.exit(main(sys.argv[2:]))
