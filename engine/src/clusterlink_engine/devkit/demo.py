"""Run a demo, and leave nothing behind, also after Ctrl-C or a failure."""

import importlib.util
import signal
import sys
from contextlib import ExitStack

from clusterlink_engine.devkit import jars
from clusterlink_engine.devkit.console import Console
from clusterlink_engine.devkit.disaster_demo import DisasterDemo
from clusterlink_engine.devkit.mirror_demo import MirrorDemo
from clusterlink_engine.devkit.stage import DemoStage
from clusterlink_engine.devkit.switchover_demo import SwitchoverDemo

_INTERRUPTED = 130


def run(keep: bool, *, switchover: bool = False, disaster: bool = False) -> int:
    """Run the demo and return the exit code.

    Args:
        keep: Whether to keep everything running at the end, until Ctrl-C.
        switchover: Whether to show a switchover instead of a mirror topic.
        disaster: Whether to show the failover of running applications instead.
    """
    if importlib.util.find_spec("jgo") is None:
        print(f"clusterlink: {jars.NOT_INSTALLED}", file=sys.stderr)
        return 1
    console = Console()
    # Install a handler for SIGINT too, because a process that a script starts in the background
    # ignores it by default.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, _interrupt)
    try:
        with ExitStack() as stack:
            demo = DisasterDemo if disaster else SwitchoverDemo if switchover else MirrorDemo
            demo(DemoStage(console, stack)).play(keep)
    except KeyboardInterrupt:
        print(f"\nStopped and cleaned up ({console.seconds:.0f} s).")
        return 0 if keep else _INTERRUPTED
    except RuntimeError as error:
        print(f"\nclusterlink: {error}", file=sys.stderr)
        return 1
    print(f"\nDone in {console.seconds:.0f} s. All processes were stopped and all files removed.")
    return 0


def _interrupt(*_: object) -> None:
    raise KeyboardInterrupt
