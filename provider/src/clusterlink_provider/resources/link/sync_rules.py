"""Rules between the mode, the prefix and the syncs of a link. Parts of a configuration may be unknown."""

from collections.abc import Iterator

from clusterlink_proto.link.filters import inclusion_of_internal_topics, mistake_in, mistake_in_acl_filter
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.planning import Object, is_known

_GROUPS = ("consumer_offset_sync", "group_filters")
_TOPICS = ("auto_create_mirror_topics", "filters")
_SUBJECTS = ("schema_sync", "subject_filters")
_ACLS = ("acl_sync", "filters")
_EXAMPLE = '{ name = "*", pattern_type = "LITERAL", filter_type = "INCLUDE" }'


def validate(config: Object, diagnostics: Diagnostics) -> None:
    """Report prefixes that are not allowed, missing filters, and filters that cannot match."""
    _validate_prefixes(config, diagnostics)
    _validate_names(config, diagnostics)
    automatic = config.get(_TOPICS[0])
    if isinstance(automatic, dict) and automatic.get("enable") is True and _includes_nothing(automatic.get("filters")):
        diagnostics.error(
            "Missing filter",
            f"{_TOPICS[0]} is enabled, but no filter includes any name. Add a filter, for example {_EXAMPLE}.",
            _TOPICS,
        )
    acls = config.get("acl_sync")
    if isinstance(acls, dict) and acls.get("enable") is True:
        if acls.get("filters") is None:
            diagnostics.error("Missing filter", "acl_sync is enabled, but has no filters. Add at least one.", _ACLS)
        if isinstance(config.get("topic_prefix"), str):
            diagnostics.error(
                "ACL sync with a topic prefix",
                "ACLs cannot be copied to a link with a topic prefix, because mirror topics have other names than the topics "
                "in the ACLs. Set acl_sync or topic_prefix to null.",
                ("acl_sync", "enable"),
            )


def _validate_names(config: Object, diagnostics: Diagnostics) -> None:
    """Report filters that cannot match anything, or that include internal topics."""
    for path in (_GROUPS, _TOPICS, _SUBJECTS):
        for entry in _entries(config, *path):
            name, pattern_type = entry.get("name"), entry.get("pattern_type")
            if name is None or pattern_type is None:
                continue
            if mistake := mistake_in(name, pattern_type, of_topics=path == _TOPICS):
                diagnostics.error("Filter matches nothing", mistake, path)
            objection = inclusion_of_internal_topics(name, pattern_type, entry.get("filter_type", ""))
            if objection and path == _TOPICS:
                diagnostics.error("Filter includes internal topics", objection, path)
    for entry in _entries(config, *_ACLS):
        parts = (entry.get(part, "") for part in ("resource_type", "resource_name", "principal"))
        if mistake := mistake_in_acl_filter(*parts):
            diagnostics.error("Filter matches nothing", mistake, _ACLS)


def _validate_prefixes(config: Object, diagnostics: Diagnostics) -> None:
    prefix, groups = config.get("topic_prefix"), config.get("consumer_offset_sync")
    is_bidirectional = config.get("mode") == "BIDIRECTIONAL"
    if is_bidirectional and is_known(prefix):
        diagnostics.error(
            "Topic prefix on a bidirectional link",
            "A mirror topic of a BIDIRECTIONAL link can become the source, so both topics need the same name. Set "
            "topic_prefix to null.",
            ("topic_prefix",),
        )
    if not isinstance(groups, dict) or groups.get("group_prefix") is not True:
        return
    if is_bidirectional:
        diagnostics.error(
            "Group prefix on a bidirectional link",
            "Topics and groups of a BIDIRECTIONAL link have the same names on both clusters. Set group_prefix to false.",
            ("consumer_offset_sync", "group_prefix"),
        )
    elif prefix is None:
        diagnostics.error(
            "Group prefix without topic prefix",
            "Consumer groups get the prefix of the topics, but the link has no topic_prefix. Set topic_prefix, or set "
            "group_prefix to false.",
            ("consumer_offset_sync", "group_prefix"),
        )


def _includes_nothing(filters: Value) -> bool:
    if filters is None:
        return True
    if not is_known(filters) or any(not isinstance(entry, dict) for entry in filters):
        return False
    return all(entry["filter_type"] == "EXCLUDE" for entry in filters)


def _entries(config: Object, sync: str, name: str) -> Iterator[dict[str, str]]:
    """Yield the known parts of each filter of a sync."""
    filters: Value = config[sync].get(name) if isinstance(config.get(sync), dict) else None
    for entry in filters if is_known(filters) else ():
        if isinstance(entry, dict):
            yield {part: text for part, text in entry.items() if isinstance(text, str)}
