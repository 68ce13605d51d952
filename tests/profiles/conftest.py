"""Fixtures that give a link the limits of a profile, and record the result."""

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.profiles.profile import Profile
from tests.profiles.proxy import ProfileProxy, limited
from tests.profiles.scenario import Scenario
from tests.support.clusters import DESTINATION
from tests.support.engine import EngineProcess
from tests.support.tried import PROFILE

# Seeding waits for this interval where it cannot have the files of fillers deleted.
_SETTINGS = {"log.flush.start.offset.checkpoint.interval.ms": 1000}


@pytest.fixture
def tried_profile(record_property: Callable[[str, object], None]) -> Callable[[Profile, str], None]:
    """Return a function that notes what a test shows of a profile. It counts if the test passes."""

    def note(profile: Profile, result: str) -> None:
        row = {"name": profile.name, "side": profile.side, "limits": profile.limits, "result": result}
        record_property(PROFILE, json.dumps(row))

    return note


@pytest.fixture
def limited_destination(
    source_cluster: KafkaCluster,
    start_cluster: Callable[..., KafkaCluster],
    start_engine: Callable[..., EngineProcess],
    topic_name: str,
) -> Iterator[Callable[..., Scenario]]:
    """Return a function that starts a cluster with a profile, and an engine on it."""
    with ExitStack() as stack:

        def start(profile: Profile, kind: type[ProfileProxy] = ProfileProxy) -> Scenario:
            cluster = start_cluster(
                nodes=profile.nodes, settings={**_SETTINGS, **profile.broker_settings}, past=DESTINATION
            )
            engine = start_engine(stack.enter_context(limited(cluster, profile, kind)))
            stack.callback(engine.kill)
            return Scenario(source_cluster, cluster, engine, topic_name)

        yield start
