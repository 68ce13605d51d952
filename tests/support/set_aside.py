"""Read records without the engine: those of a topic, and those that are set aside, as any consumer can."""

from typing import NamedTuple

from tests.support import reading, topics

_OWN = ("set", "cluster", "topic", "topic.id", "partition", "offset", "timestamp")
_OLD_OFFSET = "clusterlink.original.offset"


class Found(NamedTuple):
    """Record with its place in the topic that had it."""

    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    headers: tuple
    timestamp: int


def topic_of(engine):
    """Return the name of the topic of an engine's sets."""
    return f"{engine.state_topic}-set-aside"


def _contents(cluster, name):
    servers = cluster.bootstrap_servers
    if not topics.exists(servers, name):
        return
    starts, ends = topics.log_starts(servers, name), topics.log_ends(servers, name)
    with reading.consumer(servers, "read_committed") as reader:
        for index, end in ends.items():
            for offset, content in reading.records(reader, name, index, starts[index], end):
                yield index, offset, content


def in_topic(cluster, name):
    """Return the committed records of a topic."""
    found = _contents(cluster, name)
    return {Found(index, offset, key, value, headers, at) for index, offset, (key, value, headers, _, at) in found}


def _of_sets(cluster, topic):
    """Return the contents of the topic of the sets. The engine may delete a withdrawn set while it is read."""
    servers = cluster.bootstrap_servers
    while topics.exists(servers, topic):
        starts = topics.log_starts(servers, topic)
        try:
            return list(_contents(cluster, topic))
        except AssertionError:
            if topics.log_starts(servers, topic) == starts:
                raise
    return []


def with_places(cluster, topic):
    """Yield each record of the topic of the sets, after the engine's headers by their short names."""
    for _, _, (key, value, headers, _, _) in _of_sets(cluster, topic):
        first = max(at for at, (name, _) in enumerate(headers) if name == "clusterlink.set")
        place = {name.removeprefix("clusterlink."): text.decode() for name, text in headers[first:]}
        assert place.keys() >= set(_OWN)
        numbers = [int(place[name]) for name in ("partition", "offset", "timestamp")]
        yield place, Found(*numbers[:2], key, value, headers[:first], numbers[2])


def aside(engine, cluster, name):
    """Return the records of a topic that an engine on this cluster has set aside."""
    return {record for place, record in with_places(cluster, topic_of(engine)) if place["topic"] == name}


def replayed(cluster, name):
    """Return the replayed records of a topic in the order of its log, each as it was at its old offset."""
    found = (each for each in sorted(in_topic(cluster, name)) if each.headers and each.headers[-1][0] == _OLD_OFFSET)
    return [each._replace(offset=int(each.headers[-1][1]), headers=each.headers[:-1]) for each in found]
