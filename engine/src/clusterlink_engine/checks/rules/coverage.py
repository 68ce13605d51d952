"""Rules for the topics that applications need, and that have no mirror."""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence

from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import command_line, quoted_name, shown_name, some_of
from clusterlink_engine.checks.facts.known import dated, unchecked
from clusterlink_engine.checks.facts.move import Coverage, Cutover
from clusterlink_engine.checks.facts.preview import ChosenFeatures, SelectedTopics
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model import ineffective
from clusterlink_engine.model.filters import Filter, select, written
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.names import MAX_TOPIC_NAME, SCHEMAS_TOPIC
from clusterlink_engine.sync.source_offsets import group_prefix
from clusterlink_proto.link.filters import ANY

_MAX_NAMES = 50

# Topics that describe one cluster, or belong to a tool that runs on it. On another cluster they mislead that tool.
_UNWISE = re.compile(
    r"__.*|_confluent.*|_clusterlink.*|strimzi\.cruisecontrol\..*"
    r"|(.+\.)?heartbeats|.+\.checkpoints\.internal|mm2-.+\.internal"
    r"|(.+[-._])?connect(-cluster)?[-._](configs?|offsets|status(es)?)"
)


@rule(Coverage, "TOPICS_STAY_BEHIND")
def selected_topics(facts: Coverage) -> Iterator[Finding]:
    """Check that each topic that the filters select has a mirror topic."""
    code, known = "TOPICS_STAY_BEHIND", facts.topics
    if known.value is None:
        yield unchecked(code, f"topics of the {facts.side} cluster", known)
        return
    for severity, topics, what in (
        (Severity.ERROR, known.value.expected, "are selected by the filters, but have no working mirror"),
        (Severity.WARNING, known.value.passed_over, "get no mirror automatically"),
    ):
        if names := sorted(topics.difference(facts.mirrored)):
            command = _create(facts, names[0])
            text = (
                f"These topics of the {facts.side} cluster {what}, so they stay behind: {some_of(names, _MAX_NAMES)}. If "
                f"the applications need one, first run a command like `{command}`."
            )
            text += " Otherwise exclude it in the filters." if severity is Severity.ERROR else ""
            if taken := [name for name in names if name in known.value.taken]:
                text += (
                    f" The {facts.to} cluster has topics with their names, which prevents a mirror: {some_of(taken)}."
                )
            yield dated(Finding(code, severity, text, command, names), known)


@rule(Cutover, "UNMIRRORED_INPUTS")
def inputs(facts: Cutover) -> Iterator[Finding]:
    """Check that the groups whose offsets the link copies read only topics that are mirrored."""
    coverage, sync = facts.coverage, facts.coverage.link.consumer_offset_sync
    if facts.groups.value is None or not sync.enable:
        return  # UNSYNCED_GROUPS says that the groups are unknown.
    topics = {group.name: group.topics for group in facts.groups.value.groups}
    # "*" also selects the groups of applications that have nothing to do with the link.
    named = set(select([entry for entry in sync.group_filters if entry.name != ANY], topics))
    sources, mirrored = {mirror.source_topic for mirror in facts.mirrors}, set(coverage.mirrored)
    mirrored.update(coverage.topics.value.copies if coverage.topics.value else ())
    readers: dict[str, str] = {}
    for group in sorted(select(sync.selection, topics)):
        if group in named or not sources.isdisjoint(topics[group]):
            readers = dict.fromkeys(topics[group] - mirrored, group) | readers
    if names := sorted(readers):
        shown = some_of([f"{name} (group {shown_name(readers[name])})" for name in names])
        text = f"Groups that the link selects also read topics without a mirror: {shown}."
        found = Finding("UNMIRRORED_INPUTS", Severity.WARNING, text, _create(coverage, names[0]), names)
        yield dated(found, facts.groups)


@rule(Cutover, "SCHEMAS")
def schemas(facts: Cutover) -> Iterator[Finding]:
    """Check that the link has `schema_sync`, or mirrors the topic `_schemas`, if the source has that topic."""
    coverage, known = facts.coverage, facts.coverage.topics
    if known.value is not None and SCHEMAS_TOPIC in known.value.names and SCHEMAS_TOPIC not in coverage.mirrored:
        text = (
            f"The topic {SCHEMAS_TOPIC} of a schema registry has no mirror. Consumers can only read records with schemas if a "
            f"registry on the {coverage.to} cluster has the same ids. Set `schema_sync` of the link, or mirror the topic."
        )
        yield dated(
            Finding("SCHEMAS", Severity.WARNING, text, _create(coverage, SCHEMAS_TOPIC), [SCHEMAS_TOPIC]), known
        )


@rule(Cutover, "EMPTY_FILTERS")
def filters(facts: Cutover) -> Iterator[Finding]:
    """Check that each filter selects a topic or a group."""
    link, topics, groups = facts.coverage.link, facts.coverage.topics, facts.groups
    if link.auto_create_mirror_topics.enable and topics.value is not None:
        found = _empty("topic", link.auto_create_mirror_topics.filters, topics.value.names)
        yield from (dated(finding, topics) for finding in found)
    if link.consumer_offset_sync.enable and groups.value is not None and groups.value.gap is None:
        # The sync has looked more recently, and its groups are known also while the source is down.
        copied = (group.name.removeprefix(group_prefix(link)) for group in facts.coverage.copied_groups)
        names = {*copied, *(group.name for group in groups.value.groups)}
        found = _empty("group", link.consumer_offset_sync.group_filters, names)
        yield from (dated(finding, groups) for finding in found)


@rule(Cutover, "UNWISE_TOPICS")
def bookkeeping_topics(facts: Cutover) -> Iterator[Finding]:
    """Check that no mirror topic is named like the bookkeeping topics of MirrorMaker 2, Connect or another tool."""
    return _unwise([mirror.name for mirror in facts.mirrors if _UNWISE.fullmatch(mirror.source_topic)])


@rule(SelectedTopics, "UNWISE_TOPICS")
def selected_bookkeeping(facts: SelectedTopics) -> Iterator[Finding]:
    """Check that the filters select no topic that is named like the bookkeeping of MirrorMaker 2, Connect or another tool."""
    for found in _unwise([name for name in facts.topics if len(name) <= MAX_TOPIC_NAME and _UNWISE.fullmatch(name)]):
        yield found._replace(text=f"{found.text} Exclude them in the filters unless you need them.")


@rule(SelectedTopics, "ONLY_MIRRORS")
def filters_select_originals(facts: SelectedTopics) -> Iterator[Finding]:
    """Check that no topic filter matches only mirror topics."""
    if text := ineffective.only_mirrors(facts.filters, facts.topics, facts.mirrors):
        yield Finding("ONLY_MIRRORS", Severity.WARNING, text)


@rule(ChosenFeatures, "FILTERS_WITHOUT_EFFECT")
def filters_are_enabled(facts: ChosenFeatures) -> Iterator[Finding]:
    """Check that each feature with filters is enabled."""
    for text in ineffective.switched_off(facts.link):
        yield Finding("FILTERS_WITHOUT_EFFECT", Severity.WARNING, text)


def _unwise(names: Sequence[str]) -> Iterator[Finding]:
    if names:
        text = "Named like the topics of tools that belong to one cluster, so a copy can mislead the same tool here"
        yield Finding("UNWISE_TOPICS", Severity.WARNING, f"{text}: {some_of(names)}.", subject=names)


def _empty(noun: str, entries: Iterable[Filter], names: Collection[str]) -> Iterator[Finding]:
    unused = [
        entry
        for entry in entries
        if entry.filter_type == "INCLUDE" and entry.name != ANY and not select([entry], names)
    ]
    if not unused:
        return
    names = list(map(written, unused))
    text = f"These filters select no {noun} that the engine can see: {some_of(list(map(quoted_name, names)))}."
    # "shop.*" is a good prefix for "shop.orders". If no such name exists, the dot was probably meant for any character.
    if pattern := next((name for name in names if name.endswith(".*")), None):
        meant = f"{pattern.removesuffix('.*')}*"
        text += (
            f" {quoted_name(pattern)} looks like a regular expression, but is a prefix that ends with a dot. Write "
            f"{quoted_name(meant)}, or use the pattern type REGEX."
        )
    yield Finding("EMPTY_FILTERS", Severity.WARNING, text, subject=names)


def _create(facts: Coverage, topic: str) -> str:
    options = {"direction": Direction.LOCAL_TO_REMOTE.value} if facts.to is Side.REMOTE else {}
    return command_line("mirror create", [topic], link=facts.link.name, **options)
