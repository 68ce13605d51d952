"""Automatic mirror topics: found within seconds, made once, and what a user ended stays ended."""

import time
from collections.abc import Callable

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import OffsetSpec
from google.protobuf.field_mask_pb2 import FieldMask

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import produce, topics
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import MAX_WAIT, wait_until

StartEngine = Callable[..., EngineProcess]


def _auto(topic: str, *more: v1.Filter) -> v1.AutoCreateMirrorTopics:
    return v1.AutoCreateMirrorTopics(enable=True, filters=[v1.Filter(name=topic, pattern_type="PREFIXED"), *more])


def _task(engine: EngineProcess) -> v1.LinkTask:
    link: v1.Link = engine.links.GetLink(v1.GetLinkRequest(name="link"), timeout=30)
    return next(task for task in link.tasks if task.name == "AutoCreateMirror")


def _mirrors(engine: EngineProcess) -> dict[str, v1.MirrorTopic]:
    response = engine.mirror_topics.ListMirrorTopics(v1.ListMirrorTopicsRequest(link="link"), timeout=30)
    return {mirror.name: mirror for mirror in response.mirror_topics}


def _set(engine: EngineProcess, auto: v1.AutoCreateMirrorTopics) -> None:
    link = v1.Link(name="link", auto_create_mirror_topics=auto)
    request = v1.UpdateLinkRequest(link=link, update_mask=FieldMask(paths=["auto_create_mirror_topics"]))
    engine.links.UpdateLink(request, timeout=30)


def _create(cluster: KafkaCluster, *names: str) -> None:
    for name in names:
        topics.create(cluster.bootstrap_servers, name)
        produce.write(cluster.bootstrap_servers, name, produce.varied(20))


def test_selected_topics_are_mirrored_and_those_that_come_later_too(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    here = source_cluster
    first, excluded, taken, later = (f"{topic_name}-{name}" for name in ("first", "not", "taken", "later"))
    _create(here, first, excluded, taken)
    topics.create(destination_cluster.bootstrap_servers, taken)
    engine = start_engine()
    auto = _auto(topic_name, v1.Filter(name=excluded, filter_type="EXCLUDE"))
    engine.create_link(
        "link", here.bootstrap_servers, auto_create_mirror_topics=auto, config={"metadata.max.age.ms": "1000"}
    )
    wait_until(lambda: set(_mirrors(engine)) == {first}, "the first topic to be mirrored")
    assert _mirrors(engine)[first].automatic
    engine.wait_until_caught_up(first, here)
    assert_becomes_equal(here, destination_cluster, first)

    def told() -> bool:
        task = _task(engine)
        return [error.code for error in task.errors] == ["TOPIC_EXISTS_ERROR"] and taken in task.errors[0].message

    wait_until(told, "the task to tell of the taken name")
    _create(here, later)
    wait_until(lambda: set(_mirrors(engine)) == {first, later}, "the later topic to be mirrored")
    engine.stop()
    engine.start()
    topics.delete(destination_cluster.bootstrap_servers, taken)
    wait_until(lambda: set(_mirrors(engine)) == {first, later, taken}, "the free name to be taken")
    for name in (later, taken):
        engine.wait_until_caught_up(name, here)
        assert_becomes_equal(here, destination_cluster, name)
    wait_until(lambda: _task(engine).state == v1.TASK_STATE_ACTIVE, "the task to be without errors")
    # The end that a user gives a mirror topic is one.
    engine.delete_mirror(first, keep=True)
    engine.failover(later)
    wait_until(lambda: engine.state(later) == "STOPPED", "the mirror topic to be STOPPED")
    another = f"{topic_name}-another"
    _create(here, another)
    wait_until(lambda: another in _mirrors(engine), "another topic to be mirrored")
    assert set(_mirrors(engine)) == {later, taken, another}
    assert engine.state(later) == "STOPPED"
    _set(engine, v1.AutoCreateMirrorTopics())
    wait_until(lambda: _task(engine).state == v1.TASK_STATE_NOT_CONFIGURED, "the task to end")
    assert set(_mirrors(engine)) == {later, taken, another}


def test_they_get_the_prefix(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    _create(source_cluster, topic_name)
    engine = start_engine()
    engine.create_link(
        "link", source_cluster.bootstrap_servers, topic_prefix="far.", auto_create_mirror_topics=_auto(topic_name)
    )
    wait_until(lambda: set(_mirrors(engine)) == {f"far.{topic_name}"}, "the topic to be mirrored")
    engine.wait_until_caught_up(f"far.{topic_name}", source_cluster)


@pytest.mark.nightly
@pytest.mark.parametrize(("here", "there"), [("a.", "b."), ("", "")], ids=["with prefixes", "with the same names"])
def test_two_clusters_that_mirror_everything_from_each_other_do_not_mirror_mirrors(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    here: str,
    there: str,
) -> None:
    """Each cluster has an engine of its own; `here` is the prefix of what comes from the source."""
    first, second, later = (f"{topic_name}-{name}" for name in ("first", "second", "later"))
    _create(source_cluster, first)
    _create(destination_cluster, second)
    names = [before + topic_name for before in {"", here, there, here + there, there + here}]
    auto = v1.AutoCreateMirrorTopics(enable=True, filters=[v1.Filter(name=n, pattern_type="PREFIXED") for n in names])
    engines = [start_engine(), start_engine(source_cluster.bootstrap_servers)]
    for engine, remote, prefix in zip(engines, (source_cluster, destination_cluster), (here, there), strict=True):
        engine.create_link(
            "link",
            remote.bootstrap_servers,
            topic_prefix=prefix,
            auto_create_mirror_topics=auto,
            config={"metadata.max.age.ms": "1000"},
        )
    for engine, expected in zip(engines, (here + first, there + second), strict=True):
        wait_until(lambda e=engine, n=expected: n in _mirrors(e), f"{expected} to be mirrored")  # type: ignore[misc]
    # The round that finds these has seen the mirrors of the other cluster, too.
    _create(source_cluster, later)
    wait_until(lambda: here + later in _mirrors(engines[0]), "the later topic to be mirrored")
    assert set(_mirrors(engines[0])) == {here + first, here + later}
    assert set(_mirrors(engines[1])) == {there + second}
    assert [list(_task(engine).errors) for engine in engines] == [[], []]


@pytest.mark.parametrize("count", [60, pytest.param(1000, marks=pytest.mark.nightly)])
def test_very_many_topics_are_mirrored_at_once(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    count: int,
) -> None:
    """A thousand of them take little longer than the brokers need to create them."""
    names = [f"{topic_name}-{number}" for number in range(count)]
    began = time.monotonic()
    topics.create_many(source_cluster.bootstrap_servers, names)
    client = topics.admin(source_cluster.bootstrap_servers)
    wait_until(lambda: client.list_topics(timeout=30).topics.keys() >= set(names), "the source topics", deadline=180)
    # A broker lists a topic before it has created its log, and the link would report that.
    ends = {TopicPartition(name, 0): OffsetSpec.latest() for name in names}
    wait_until(
        lambda: [end.result(30) for end in client.list_offsets(ends).values()], "the logs of the source", deadline=180
    )
    needed = time.monotonic() - began
    engine = start_engine()
    began = time.monotonic()
    engine.create_link("link", source_cluster.bootstrap_servers, auto_create_mirror_topics=_auto(topic_name))

    def active() -> int:
        return sum(mirror.state == v1.MIRROR_TOPIC_STATE_ACTIVE for mirror in _mirrors(engine).values())

    wait_until(lambda: active() == count, "all topics to be mirrored", deadline=MAX_WAIT + 3 * needed)
    assert list(_task(engine).errors) == []
    for name in names[:: count // 3]:
        produce.write(source_cluster.bootstrap_servers, name, produce.varied(5))
        assert_becomes_equal(source_cluster, destination_cluster, name)
