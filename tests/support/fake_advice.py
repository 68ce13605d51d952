"""The real engine's advice for the engine in memory, so that tests of clients see the real sentences."""

# mypy: ignore-errors

from datetime import UTC, datetime
from types import SimpleNamespace

from clusterlink_engine.api import convert_mirrors, previews
from clusterlink_engine.api.convert_problems import problem
from clusterlink_engine.checks.facts.status import TopicStatus
from clusterlink_engine.checks.problems import of_topic
from clusterlink_engine.lifecycle.status.overview import TopicNow
from clusterlink_engine.model.filters import Filter
from clusterlink_engine.model.lag import total
from clusterlink_engine.model.links import LinkMode
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.states import Entered, MirrorError, MirrorTopicState
from clusterlink_proto import v1


def add_failure(topic) -> None:
    """Give a FAILED mirror topic its problem."""
    entered = Entered(MirrorTopicState.FAILED, datetime(2027, 1, 15, 8, tzinfo=UTC))
    now = TopicNow(
        SimpleNamespace(phase=Phase.ACTIVE, own_retention=topic.retention_ms, name=topic.name, link=topic.link),
        entered,
        total((), 0),
        False,
        None,
        {MirrorError(topic.error)},
    )
    topic.allowed_actions[:] = ["PAUSE", "FAILOVER", "REBUILD", "DELETE"]
    topic.problem.CopyFrom(problem(of_topic(TopicStatus(now, 0, False, topic))))


def consequences_of(request, results, links) -> list[v1.Consequence]:
    return list(with_texts(v1.ChangeMirrorTopicsResponse(results=results), request, links).consequences)


def with_texts(response, request, links) -> v1.ChangeMirrorTopicsResponse:
    names = {result.mirror_topic.link for result in response.results}
    stored = {name: _stored(links.get(name, v1.Link(name=name))) for name in names}
    previews.add_texts(response, convert_mirrors.change(request), stored)
    return response


def _stored(link):
    automatic = link.auto_create_mirror_topics
    filters = [
        Filter(name=one.name, pattern_type=one.pattern_type, filter_type=one.filter_type) for one in automatic.filters
    ]
    return SimpleNamespace(
        name=link.name,
        topic_prefix=link.topic_prefix,
        mode=LinkMode.DESTINATION if link.mode == v1.LINK_MODE_DESTINATION else LinkMode.BIDIRECTIONAL,
        consumer_offset_sync=link.consumer_offset_sync,
        auto_create_mirror_topics=SimpleNamespace(enable=automatic.enable, filters=filters),
    )
