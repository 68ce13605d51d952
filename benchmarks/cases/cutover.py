"""The time for which a promote or reverse leaves producers without a topic, for one topic and for twenty together."""

import time
from collections.abc import Sequence
from functools import partial

from google.protobuf.field_mask_pb2 import FieldMask

from benchmarks import clusters as pair
from benchmarks import writing
from benchmarks.clusters import ClusterPair
from benchmarks.contenders.engine import LINK, describe, mirror
from benchmarks.results import Result
from benchmarks.running import Options, Rows, rounds
from clusterlink_engine.devkit.engine import EngineApi
from clusterlink_proto import v1

_SECONDS = 60.0
_LOOK_SECONDS = 0.02
_QUIET_SECONDS = 2.0
_PARTITIONS = 2
_MANY = 20


def cutover(options: Options) -> Result:
    """Measure promote and reverse of one topic, and of twenty together."""
    what = (
        f"{_PARTITIONS} partitions for each topic, offset sync enabled, no writers; from the call until all topics are "
        "STOPPED, or ACTIVE in the other direction"
    )
    result = options.result("cutover", "Promote and reverse", what)
    with pair.running(options.kafka) as clusters:
        engine = describe(clusters.endpoints, clusters.new_directory())
        with engine, engine.api() as api:
            mirror(api, clusters.endpoints, {})
            sync = v1.ConsumerOffsetSync(enable=True, group_filters=[v1.Filter(name="*")])
            link = v1.Link(name=LINK, mode=v1.LINK_MODE_BIDIRECTIONAL, consumer_offset_sync=sync)
            mask = FieldMask(paths=["mode", "consumer_offset_sync"])
            api.links.UpdateLink(v1.UpdateLinkRequest(link=link, update_mask=mask), timeout=_SECONDS)
            jobs = {name: partial(_measure, clusters, api, name) for name in ("promote", "reverse")}
            rounds(result, options.runs, jobs, warm_up=("reverse", "promote", "reverse"))
    return result


def _measure(clusters: ClusterPair, api: EngineApi, operation: str) -> Rows:
    seconds = {}
    for count in (1, _MANY):
        topics = {f"{operation}-{time.monotonic_ns()}-{number}": _PARTITIONS for number in range(count)}
        clusters.create(clusters.source, topics)
        writing.write_one_each(clusters.source.bootstrap_servers, topics, b"x")
        for topic in topics:
            wanted = v1.MirrorTopic(link=LINK, source_topic=topic)
            api.mirror_topics.CreateMirrorTopic(v1.CreateMirrorTopicRequest(mirror_topic=wanted), timeout=_SECONDS)
        clusters.wait_equal(topics, _SECONDS)
        time.sleep(_QUIET_SECONDS)
        seconds[count] = _time(api, list(topics), is_reverse=operation == "reverse")
    return {
        f"{operation} of one topic, s": {"figure": seconds[1]},
        f"{operation} of {_MANY} topics together, s": {"figure": seconds[_MANY]},
        f"{operation}: {_MANY} topics to one": {"figure": seconds[_MANY] / seconds[1]},
    }


def _time(api: EngineApi, names: Sequence[str], *, is_reverse: bool) -> float:
    action = v1.MIRROR_TOPIC_ACTION_REVERSE_AND_START if is_reverse else v1.MIRROR_TOPIC_ACTION_PROMOTE
    wanted = v1.MIRROR_TOPIC_STATE_ACTIVE if is_reverse else v1.MIRROR_TOPIC_STATE_STOPPED
    began = time.monotonic()
    request = v1.ChangeMirrorTopicsRequest(action=action, names=names, together=True)
    results = api.mirror_topics.ChangeMirrorTopics(request, timeout=_SECONDS).results
    assert not any(result.reason for result in results), results
    # They change together, so one shows all. Describing all again and again would be part of the result.
    while api.mirror_topics.GetMirrorTopic(v1.GetMirrorTopicRequest(name=names[-1]), timeout=_SECONDS).state != wanted:
        assert time.monotonic() - began < _SECONDS, "it has not ended"
        time.sleep(_LOOK_SECONDS)
    seconds = time.monotonic() - began
    listed = api.mirror_topics.ListMirrorTopics(v1.ListMirrorTopicsRequest(names=names), timeout=_SECONDS)
    assert {topic.state for topic in listed.mirror_topics} == {wanted}
    return seconds
