"""The real engine's advice for the engine in memory, so that tests of clients see the real sentences."""

# mypy: ignore-errors

from datetime import UTC, datetime
from types import SimpleNamespace

from clusterlink_engine.api.convert_problems import problem
from clusterlink_engine.api.previews import preview_response
from clusterlink_engine.api.requests import operation_of
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.checks.facts.status import TopicStatus
from clusterlink_engine.checks.problems import of_topic
from clusterlink_engine.lifecycle.status.overview import TopicNow
from clusterlink_engine.model.affected_group import AffectedGroup
from clusterlink_engine.model.filters import Filter
from clusterlink_engine.model.lag import TopicLag, total
from clusterlink_engine.model.links import Direction, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, Replacement, Stopping
from clusterlink_engine.model.states import Entered, MirrorError, MirrorTopicState
from clusterlink_engine.operations import previews
from clusterlink_engine.operations.facts import Preview
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb
from tests.support.stored import mirror_topic

_STOPS = {
    v1.MIRROR_TOPIC_STOP_PROMOTE: Verb.PROMOTE,
    v1.MIRROR_TOPIC_STOP_FAILOVER: Verb.FAILOVER,
    v1.MIRROR_TOPIC_STOP_REVERSE: Verb.REVERSE_AND_START,
}
_PHASES = {
    MirrorTopicState.CREATING: Phase.CREATING,
    MirrorTopicState.SEEDING: Phase.SEEDING,
    MirrorTopicState.PENDING_STOPPED: Phase.PROMOTING,
    MirrorTopicState.PENDING_SYNCHRONIZE: Phase.PROMOTING,
    MirrorTopicState.PENDING_MIRROR: Phase.REVERSING,
    MirrorTopicState.PENDING_SETUP_FOR_RESTORE: Phase.CREATING,
    MirrorTopicState.STOPPED: Phase.STOPPED,
}


def described(topic) -> Described:
    """Return the facts that the message of a mirror topic has."""
    lag, is_remote = topic.lag, topic.direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
    state = v1.MirrorTopicState.Name(topic.state).removeprefix("MIRROR_TOPIC_STATE_")
    numbers = (lag.records, lag.partitions, lag.unknown_partitions, lag.as_of.ToMilliseconds(), lag.lag_ms)
    return Described(
        topic.name,
        topic.link,
        topic.source_topic,
        Direction.LOCAL_TO_REMOTE if is_remote else Direction.REMOTE_TO_LOCAL,
        MirrorTopicState[state] if topic.state else None,
        topic.state_detail,
        _STOPS.get(topic.stop),
        topic.error,
        topic.error_message,
        [warning.message for warning in topic.warnings],
        TopicLag(*numbers, lag.source_is_mirror),
        topic.last_write_at.ToMilliseconds(),
        topic.quiet_since.ToMilliseconds(),
        is_incomplete=topic.incomplete,
        has_own_retention=bool(topic.kept_retention or (topic.retention_ms and not is_remote)),
        producers_blocked=topic.producers_blocked,
        wants_block=topic.stop_options.block_producers,
        allowed_actions=topic.allowed_actions,
        problem=topic.problem.code,
    )


def stored(topic) -> MirrorTopic:
    """Return the record of a mirror topic as far as its message shows it, so that the real table can judge commands."""
    facts = described(topic)
    phase = _PHASES.get(facts.state, Phase.ACTIVE)
    if facts.state is MirrorTopicState.PENDING_STOPPED and facts.stop is Verb.FAILOVER:
        phase = Phase.FINISHING
    stop = Verb.REVERSE_AND_PAUSE if facts.stop is Verb.REVERSE_AND_START and topic.paused else facts.stop
    return mirror_topic(topic.name, link=topic.link).model_copy(
        update={
            "phase": phase,
            "source_topic": topic.source_topic,
            "direction": facts.direction,
            "paused": topic.paused,
            "stopping": Stopping(stop=stop),
            "replacement": Replacement(restoring="RESTORE" in (facts.state or "")),
            "producer_block": {"max.message.bytes": ""} if topic.producers_blocked else {},
        }
    )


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
    topic.allowed_actions[:] = ["PAUSE", "FAILOVER", "REPAIR", "REBUILD", "DELETE"]
    topic.problem.CopyFrom(problem(of_topic(TopicStatus(now, 0, False, described(topic)))))


def consequences_of(request, results, links) -> list[v1.Consequence]:
    return list(with_texts(v1.ChangeMirrorTopicsResponse(results=results), request, links).consequences)


def with_texts(response, request, links) -> v1.ChangeMirrorTopicsResponse:
    possible = [result.mirror_topic for result in response.results if not result.reason]
    by_name = {topic.link: _link_of(links.get(topic.link, v1.Link(name=topic.link))) for topic in possible}
    groups = [
        AffectedGroup(
            one.name,
            one.synchronized,
            one.records,
            one.offsets_age_ms / 1000 if one.offsets_age_ms >= 0 else None,
            one.may_skip_records,
        )
        for one in response.groups
    ]
    known, unchanged = Preview(groups, response.groups_error), {one.name for one in possible if one.note}
    found = previews.with_texts(known, operation_of(request), [*map(described, possible)], unchanged, by_name)
    response.MergeFrom(preview_response(found._replace(groups=())))
    return response


def _link_of(link):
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
