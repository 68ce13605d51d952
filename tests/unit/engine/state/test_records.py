"""The records of the state topic: what is written comes back, what is newer or rubbish is refused and named."""

import json

import pytest

from clusterlink_engine.base.errors import Side, StateError, StateTooNewError
from clusterlink_engine.model.acls import Acl
from clusterlink_engine.model.active_side import OlderTopics
from clusterlink_engine.model.contacts import Contact, LastContacts
from clusterlink_engine.model.links import (
    Link,
    RemoteCluster,
    TopicConfigSync,
)
from clusterlink_engine.model.migrations import STATE_FORMAT
from clusterlink_engine.model.mirrors import (
    DetachedMirror,
    FormerMirror,
    PartitionFailure,
    PartitionProgress,
    Phase,
)
from clusterlink_engine.model.operations import Confirmation, Operation
from clusterlink_engine.model.record_sets import Cause, RecordCount, RecordSet
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.schema_sync import RegistryModes
from clusterlink_engine.model.shards import Grant, ShardAssignment, ShardOwner
from clusterlink_engine.model.states import MirrorError
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.synced import GuardAcl, SavedOffsets, SyncedAcls, SyncedGroup
from clusterlink_engine.state import records
from clusterlink_proto.operations.table import Verb
from tests.support.stored import mirror_topic

LINK = Link(
    name="eu",
    link_id="id",
    remote=RemoteCluster(bootstrap_servers=("a:1", "b:2"), cluster_id="c"),
    topic_prefix="eu.",
    paused=True,
    topic_config_sync=TopicConfigSync(interval_ms=1000, include=("segment.ms",)),
    config={"replica.fetch.min.bytes": "5"},
    client_token="token",  # noqa: S106 - no password
    producer_id=2**62,
)
MIRROR = mirror_topic(
    name="eu.orders",
    link="eu",
    source_topic="orders",
    source_topic_id="1" * 32,
    topic_id="2" * 32,
    partition_count=3,
    replication_factor=3,
    config={"segment.ms": "1"},
    phase=Phase.ACTIVE,
    failures={2: PartitionFailure(error=MirrorError.FOREIGN_WRITE, message="Ein Loch: ä")},
    start_offsets={0: 2**40, 1: 7},
)
DETACHED = DetachedMirror(
    name="eu.orders",
    source_topic="orders",
    source_topic_id="1" * 32,
    topic_id="2" * 32,
    remote_cluster_id="c",
    log_ends={0: 5, 10: 2**40},
    failure="FAILED",
)
PROGRESS = PartitionProgress(
    name="eu.orders/3",
    topic_id="0" * 32,
    source_epochs=((0, 0), (4, 17)),
    lost_offsets=9,
    failure=PartitionFailure(error=MirrorError.FOREIGN_WRITE, message="x"),
)
ASSIGNMENT = ShardAssignment(
    name="all",
    generation=7,
    grants={0: Grant(member_id="m", generation=7, settled=True)},
    unsettled=(1, 63),
    workers={"m": ShardOwner(slot=0, host="h", pid=1, process="p")},
    gap_producer_ids=(5, 2**40),
)
ACLS = SyncedAcls(
    name="eu",
    acls=(
        Acl(
            resource_type="TOPIC",
            resource_name="orders",
            pattern_type="LITERAL",
            principal="User:app",
            host="*",
            operation="READ",
            permission_type="ALLOW",
        ),
    ),
)
SAVED = SavedOffsets(name="orders", offsets={"app": {0: (7, "text")}})
GROUP = SyncedGroup(name="orders/a/b", topic_id="1" * 32, written={0: ((7, 0), (9, 2**32 - 1))}, copied={0: (9, 1)})
DENIAL = GuardAcl(name="eu.orders")
FORMER = FormerMirror(name="orders", link="eu")
OLDER = OlderTopics.of(LINK, ["payroll"])
ROUTE = Route(name="apps", link="eu", advertise="kafka:9192", active=Side.REMOTE, cluster_id="c")
OPERATION = Operation(
    name="x", kind=Verb.FAILBACK, link="eu", confirmation=Confirmation(at=1, topics={2**47}, losses={2**47: (3, -1)})
)
RECORD_SET = RecordSet(
    name="x",
    link="eu",
    mirror_topic="t",
    source_topic="t",
    topic="t",
    topic_id="1",
    side=Side.REMOTE,
    cause=Cause.RESTORE,
    spans={0: ((1, 5),)},
    tally=RecordCount(4, 100),
    extents=((0, 4),),
)
MODES = RegistryModes(name="l", locked=("",), borrowed={"remote": {"s": ""}}, hiding=[("local", "s", 2, 58)])
CONTACTS = LastContacts(name="l", topics={"0a": Contact(5, {0: 7})})
CLAIM = records.Claim(instance_id="i", host="h", pid=1, version="0.1.0")


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        ("link", LINK),
        ("mirror", MIRROR),
        ("detached", DETACHED),
        ("partition", PROGRESS),
        ("allocation", ASSIGNMENT),
        ("acls", ACLS),
        ("offsets", SAVED),
        ("denial", DENIAL),
        ("group", GROUP),
        ("former", FORMER),
        ("older", OLDER),
        ("route", ROUTE),
        ("operation", OPERATION),
        ("set", RECORD_SET),
        ("modes", MODES),
        ("claim", CLAIM),
    ],
)
def test_a_record_comes_back_as_it_was(kind: str, value: Stored) -> None:
    key = records.key_of(kind, "x")
    data = records.encode(key, value)
    assert records.decode(key, data) == value
    assert json.loads(data) == {"version": STATE_FORMAT, "value": value.model_dump(mode="json")}


def test_every_kind_is_covered() -> None:
    assert [
        type(value)
        for value in (
            LINK,
            MIRROR,
            DETACHED,
            PROGRESS,
            ASSIGNMENT,
            ACLS,
            SAVED,
            DENIAL,
            GROUP,
            FORMER,
            OLDER,
            ROUTE,
            OPERATION,
            RECORD_SET,
            MODES,
            CONTACTS,
            CLAIM,
        )
    ] == list(records.KINDS.values())


def test_the_same_object_is_the_same_bytes() -> None:
    other = LINK.model_copy(update={"config": dict(reversed(LINK.config.items()))})
    assert records.encode("link/eu", other) == records.encode("link/eu", LINK)


@pytest.mark.parametrize(
    "data",
    [
        {"version": STATE_FORMAT + 1, "value": {}},
        {"version": STATE_FORMAT + 1},
        {"version": STATE_FORMAT + 1, "value": [1]},
        {"version": STATE_FORMAT + 1, "value": None, "more": 1},
        {"version": 99, "value": {"name": "x"}},
    ],
)
def test_a_record_of_a_newer_engine_stops_this_one(data: object) -> None:
    with pytest.raises(StateTooNewError, match='record "link/eu" has version'):
        records.decode("link/eu", json.dumps(data).encode())


@pytest.mark.parametrize("key", ["shadow/eu", "shadow", ""])
def test_a_kind_of_a_newer_engine_stops_this_one(key: str) -> None:
    with pytest.raises(StateTooNewError):
        records.decode(key, records.encode(key, LINK))


_VALUE = json.loads(records.encode("link/eu", LINK))["value"]


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"null",
        b"[]",
        b"{",
        b"\xff",
        b'{"value": {}}',
        b'{"version": "one", "value": {}}',
        b'{"version": 1}',
        b'{"version": 1, "value": []}',
        b'{"version": 1, "value": {}}',
        json.dumps({"version": 1, "value": {**_VALUE, "colour": "red"}}).encode(),
        json.dumps({"version": 1, "value": {**_VALUE, "producer_id": "x"}}).encode(),
    ],
)
def test_rubbish_is_refused_and_named(data: bytes) -> None:
    with pytest.raises(StateError, match='state record "link/eu" is invalid') as caught:
        records.decode("link/eu", data)
    assert not isinstance(caught.value, StateTooNewError)
