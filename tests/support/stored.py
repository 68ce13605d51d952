"""Stored records for tests."""

# mypy: ignore-errors

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.model.mirrors import MirrorTopic, Origin, Replacement, Stopping
from clusterlink_engine.model.seeds import Seed
from clusterlink_engine.state.store import StateStore

LINK = Link(name="l", link_id="id", remote=RemoteCluster(bootstrap_servers=("a:1",), cluster_id="c"), producer_id=7)

_GROUPS = {"origin": Origin, "seed": Seed, "stopping": Stopping, "replacement": Replacement}
_FIELDS = {"link": "l", "source_topic_id": "s", "topic_id": "m", "partition_count": 1, "replication_factor": 1}


def mirror_topic(name="t", **fields):
    """Return a mirror topic. The fields of its groups are named without their groups."""
    fields = {"name": name, "source_topic": name, **_FIELDS, **fields}
    for group, kind in _GROUPS.items():
        fields[group] = {name: fields.pop(name) for name in kind.model_fields if name in fields}
    return MirrorTopic.model_validate(fields)


def with_fields(mirror, **fields):
    """Return a mirror topic with other values. See `mirror_topic`."""
    present = mirror.model_dump()
    for group in _GROUPS:
        present |= present.pop(group)
    return mirror_topic(**present | fields)


class StateTopicInMemory:
    """A state topic that keeps each transaction. After each of them, the process could have died."""

    can_encrypt = True
    topic = "_state"

    def __init__(self):
        self.transactions = []

    async def write(self, changes):
        await asyncio.sleep(0)
        self.transactions.append(dict(changes))

    async def ensure(self):
        return "id"


def state_of(*mirrors, link=LINK, routes=()):
    """Return a state with a link and mirror topics, and its topic."""
    topic = StateTopicInMemory()
    stored = {f"link/{link.name}": link, **{f"mirror/{mirror.name}": mirror for mirror in mirrors}}
    stored |= {f"route/{route.name}": route for route in routes}
    return StateStore(topic, topic, stored, "id", Mock(side_effect=AssertionError)), topic


def parts_of(state, local_worker=None, processes=None):
    """Return the parts for a command or a step, with stand-ins for those that it uses."""
    return LeaderContext(state, local_worker or SimpleNamespace(find=lambda _: None), processes)
