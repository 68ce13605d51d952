"""An engine and a route for each test."""

import secrets
from contextlib import ExitStack

import pytest

from tests.support.engine import EngineProcess
from tests.switchover.drill import Drill

# Brokers, gateways and applications can keep the engine from running for seconds.
_ENGINE_SETTINGS = {"replication": {"session_ms": 10_000}}


@pytest.fixture
def new_drill(log_directory):
    """Provide a function that starts an engine between two clusters. Call `link` next."""
    with ExitStack() as stack:

        def create(remote, local, engine_class=EngineProcess, *, local_bootstrap="", settings=None, **options):
            name = f"drill-{secrets.token_hex(4)}"
            directory = log_directory / name
            directory.mkdir()
            later = stack.enter_context(ExitStack())  # Topics are deleted when nothing uses them any more.
            settings = _ENGINE_SETTINGS | (settings or {})
            engine = engine_class(local_bootstrap or local.bootstrap_servers, directory, settings=settings, **options)
            stack.callback(engine.close)
            engine.start()
            drill = Drill(name, remote, local, engine, directory, later)
            stack.callback(drill.kill)
            return drill

        yield create


@pytest.fixture
def drill(new_drill, source_cluster, destination_cluster):
    """Provide a route with one gateway between the clusters of the session."""
    created = new_drill(source_cluster, destination_cluster)
    created.link()
    created.serve()
    return created
