"""Clusters and an engine for each application."""

import secrets
from contextlib import ExitStack

import pytest

from clusterlink_engine.devkit import kafka
from tests.applications.move import Move
from tests.support import clusters, topics
from tests.support.engine import EngineProcess

# Six brokers and an application can keep each other from running for seconds.
_BROKER_SETTINGS = {"broker.session.timeout.ms": 6000}
_ENGINE_SETTINGS = {"replication": {"session_ms": 10_000}}

# A mirror with three replicas gets at least this value, and keeps it as a normal topic.
_REPLICATED = {"min.insync.replicas": 2}


@pytest.fixture(scope="module")
def own_clusters(log_directory):
    """Provide a function that returns a source and a destination. Only the latest pair keeps running."""
    pairs = {}
    with ExitStack() as stack:

        def pair(version, nodes):
            if (version, nodes) not in pairs:
                stack.close()
                pairs.clear()
                settings = _BROKER_SETTINGS | (_REPLICATED if nodes >= 3 else {})
                both = clusters.pair(
                    version, nodes, settings, name=f"{version}-of-{nodes}", log_directory=log_directory
                )
                stack.enter_context(kafka.running(*both))
                pairs[version, nodes] = both
            return pairs[version, nodes]

        yield pair


@pytest.fixture
def new_move(request, own_clusters, log_directory):
    """Provide a function that prepares the move of an application of a class. Call `link` next."""
    with ExitStack() as stack:

        def create(kind, *, nodes=1, destination=None):
            if (kind.version, nodes) == (kafka.DEFAULT_VERSION, 1):
                source, usual = map(request.getfixturevalue, ("source_cluster", "destination_cluster"))
            else:
                source, usual = own_clusters(kind.version, nodes)
            destination = destination or usual
            name = f"{kind.__name__.lower()}-{secrets.token_hex(4)}"
            (log_directory / name).mkdir()
            application = kind(name, log_directory / name)
            stack.callback(_restore, source, destination, application.topics)
            stack.callback(application.kill)
            engine = EngineProcess(destination.bootstrap_servers, application.directory, settings=_ENGINE_SETTINGS)
            stack.callback(engine.close)
            engine.start()
            return Move(application, source, destination, engine)

        yield create


def _restore(source, destination, names):
    """Start the source if a test has killed it, and delete topics, which would slow down each further start."""
    for node in source.nodes:
        node.launch()
    source.wait_ready()
    for cluster in (source, destination):
        for name in names:
            topics.delete(cluster.bootstrap_servers, name)
