"""Rules between the mode, the prefix and the syncs of a link. Parts of a configuration may be unknown."""

from collections.abc import Iterator
from functools import partial

from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.planning import Object, is_known
from clusterlink_provider.resources.filter_names import mistake_in, mistake_in_acl_filter

_EXAMPLE = '{ name = "*", pattern_type = "LITERAL", filter_type = "INCLUDE" }'


def validate(config: Object, diagnostics: Diagnostics) -> None:
    """Report prefixes that are not allowed, missing filters, and filters that cannot match."""
    _validate_prefixes(config, diagnostics)
    _validate_names(config, diagnostics)
    for name, filters in (("consumer_offset_sync", "group_filters"), ("auto_create_mirror_topics", "filters")):
        sync = config.get(name)
        if isinstance(sync, dict) and sync.get("enable") is True and _includes_nothing(sync.get(filters)):
            diagnostics.error(
                "Missing filter",
                f"{name} is enabled, but no filter includes any name. Add a filter, for example {_EXAMPLE}.",
                (name, filters),
            )
    acls = config.get("acl_sync")
    if isinstance(acls, dict) and acls.get("enable") is True:
        if acls.get("filters") is None:
            diagnostics.error(
                "Missing filter", "acl_sync is enabled, but has no filters. Add at least one.", ("acl_sync", "filters")
            )
        if isinstance(config.get("topic_prefix"), str):
            diagnostics.error(
                "ACL sync with a topic prefix",
                "ACLs cannot be copied to a link with a topic prefix, because mirror topics have other names than the topics "
                "in the ACLs. Remove acl_sync or topic_prefix.",
                ("acl_sync", "enable"),
            )
    topics = config.get("auto_create_mirror_topics")
    if isinstance(topics, dict):
        for entry in _entries(topics.get("filters")):
            name, is_plain = entry["name"], entry["pattern_type"] in ("LITERAL", "PREFIXED")
            if entry["filter_type"] == "INCLUDE" and is_plain and isinstance(name, str) and name.startswith("_"):
                diagnostics.error(
                    "Filter includes internal topics",
                    f'The filter includes "{name}", but topics whose names begin with "_" are internal to their cluster and '
                    "are not mirrored automatically. Remove the filter.",
                    ("auto_create_mirror_topics", "filters"),
                )


def _validate_names(config: Object, diagnostics: Diagnostics) -> None:
    """Report filters that cannot match anything."""
    for path, find in (
        (("consumer_offset_sync", "group_filters"), partial(mistake_in, of_topics=False)),
        (("auto_create_mirror_topics", "filters"), partial(mistake_in, of_topics=True)),
        (("acl_sync", "filters"), mistake_in_acl_filter),
    ):
        sync = config.get(path[0])
        for entry in _entries(sync.get(path[1]) if isinstance(sync, dict) else None):
            mistake = find(entry)
            if mistake:
                diagnostics.error("Filter matches nothing", mistake, path)


def _validate_prefixes(config: Object, diagnostics: Diagnostics) -> None:
    prefix, groups = config.get("topic_prefix"), config.get("consumer_offset_sync")
    is_bidirectional = config.get("mode") == "BIDIRECTIONAL"
    if is_bidirectional and is_known(prefix):
        diagnostics.error(
            "Topic prefix on a bidirectional link",
            "A mirror topic of a BIDIRECTIONAL link can become the source, so both topics need the same name. Remove "
            "topic_prefix.",
            ("topic_prefix",),
        )
    if not isinstance(groups, dict) or groups.get("group_prefix") is not True:
        return
    if is_bidirectional:
        diagnostics.error(
            "Group prefix on a bidirectional link",
            "Topics and groups of a BIDIRECTIONAL link have the same names on both clusters. Remove group_prefix.",
            ("consumer_offset_sync", "group_prefix"),
        )
    elif prefix is None:
        diagnostics.error(
            "Group prefix without topic prefix",
            "Consumer groups get the prefix of the topics, but the link has no topic_prefix. Set topic_prefix, or remove "
            "group_prefix.",
            ("consumer_offset_sync", "group_prefix"),
        )


def _includes_nothing(filters: Value) -> bool:
    if filters is None:
        return True
    if not is_known(filters) or any(not isinstance(entry, dict) for entry in filters):
        return False
    return all(entry["filter_type"] == "EXCLUDE" for entry in filters)


def _entries(filters: Value) -> Iterator[Object]:
    if filters is not None and is_known(filters):
        yield from (entry for entry in filters if isinstance(entry, dict))
