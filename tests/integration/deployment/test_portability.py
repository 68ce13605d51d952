"""The engine needs none of the constants that Python has only on Linux."""

import sys

from tests.support.cutover import linked
from tests.support.engine import EngineProcess

_WITHOUT_LINUX = """
import os, runpy, socket, sys, time
for module, names in (
    (time, "CLOCK_BOOTTIME CLOCK_TAI"),
    (socket, "TCP_KEEPIDLE TCP_INFO TCP_CORK TCP_QUICKACK TCP_USER_TIMEOUT SO_PEERCRED MSG_MORE"),
    (os, "memfd_create eventfd pidfd_open sched_getaffinity O_TMPFILE"),
):
    for name in names.split():
        vars(module).pop(name, None)
sys.modules["trio"] = None  # Only the tests bring it. It reads these constants, and the HTTP client looks for it.
import clusterlink_engine.wire.given_up as given_up, types
given_up.sys = types.SimpleNamespace(platform="darwin")
runpy.run_module("clusterlink_engine", run_name="__main__")
"""


class _Elsewhere(EngineProcess):
    @property
    def command(self):
        usual = super().command
        return [sys.executable, "-c", _WITHOUT_LINUX, *usual[usual.index("serve") :]]


def test_it_mirrors_and_fails_over(source_cluster, destination_cluster, log_directory, topic_name):
    engine = _Elsewhere(destination_cluster.bootstrap_servers, log_directory)
    try:
        engine.start()
        linked(source_cluster, engine, topic_name, [topic_name]).run("failover", "link", "--yes")
        assert engine.state(topic_name) == "STOPPED"
    finally:
        engine.close()
