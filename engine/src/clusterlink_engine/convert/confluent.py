"""What all forms of Cluster Linking have in common: link files, Terraform states and resources of Kubernetes."""

import json
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from clusterlink_engine.configs import link_properties
from clusterlink_engine.convert import link_settings, placeholders
from clusterlink_engine.convert.draft import Draft, MirrorTopicDraft, Setting, Settings, link_name
from clusterlink_engine.convert.tree import Node
from clusterlink_engine.model.names import is_topic_name
from clusterlink_proto import v1


class Feature(NamedTuple):
    """Feature of a link that needs filters, with its names in Cluster Linking and its attribute here."""

    switch: str
    filters: str
    json_key: str
    option: str
    attribute: str


GROUPS = Feature(
    "consumer.offset.sync.enable",
    link_properties.GROUP_FILTERS,
    "groupFilters",
    "--consumer-group-filters-json-file",
    "consumer_offset_sync",
)
TOPICS = Feature(
    "auto.create.mirror.topics.enable",
    link_properties.TOPIC_FILTERS,
    "topicFilters",
    "--topic-filters-json-file",
    "auto_create_mirror_topics",
)
ACLS = Feature("acl.sync.enable", link_properties.ACL_FILTERS, "aclFilters", "--acl-filters-json-file", "acl_sync")
FEATURES = (GROUPS, TOPICS, ACLS)


def new_draft(name: str, target: str) -> Draft:
    """Return the draft for a link whose mirror topics exist already."""
    draft = Draft(v1.Link(name=link_name(name)), target)
    draft.notes.append(
        "The link cannot take over mirror topics of Cluster Linking. If the destination stays the same, choose other "
        "names, or delete them first if the source still has all their records."
    )
    return draft


def filters_setting(feature: Feature, entries: Node) -> Setting:
    """Return a list of filters in JSON or YAML as the value of the feature's property."""

    def plain(node: Node, depth: int) -> Any:
        if depth and isinstance(node.value, dict):
            return {key: plain(part, depth - 1) for key, part in node.fields().items() if part}
        return [part.raw() for part in node.elements()] if isinstance(node.value, list) else node.raw()

    text = json.dumps({feature.json_key: [plain(entry, 2) for entry in entries.elements()]})
    return Setting(text, entries.path, entries.file)


def apply(draft: Draft, settings: Settings, defaults: Mapping[str, str]) -> list[str]:
    """Do what `link_settings.apply` does, and keep features off that select nothing in Cluster Linking."""
    if GROUPS.filters in settings:
        settings = settings | {GROUPS.filters: _without_topic_types(draft, settings[GROUPS.filters])}
    ignored = link_settings.apply(draft, settings, defaults)
    for feature in FEATURES:
        part = getattr(draft.link, feature.attribute)
        filters = part.group_filters if feature is GROUPS else part.filters
        selects = any(feature is ACLS or entry.filter_type != "EXCLUDE" for entry in filters)
        if part.enable and not selects:
            part.enable = False
            draft.notes.append(
                f"{feature.attribute} is off. {feature.switch} is true, but no filter selects anything, so Cluster "
                "Linking copied nothing either. Add it with the filters that you need."
            )
        elif selects and not part.enable and f"{feature.attribute}.enable" not in draft.inputs:
            draft.notes.append(f"The filters of {feature.attribute} have no effect: {feature.switch} is not true.")
    return ignored


def _without_topic_types(draft: Draft, setting: Setting) -> Setting:
    """Keep the filters for groups that apply to the mirror topics of the destination, as all filters do here."""
    try:
        document = json.loads(setting.text)
        entries = document[GROUPS.json_key]
        types = [entry.pop("topicTypes", None) or ["LOCAL"] for entry in entries]
        kept = [entry for entry, own in zip(entries, types, strict=True) if "LOCAL" in "".join(own).upper()]
    except (ValueError, RecursionError, LookupError, TypeError, AttributeError):
        return setting  # `link_settings` says what is wrong with it.
    if placeholders.find(str(types)):
        raise setting.unresolved()
    if any(own != ["LOCAL"] for own in types):
        draft.notes.append(
            "Filters for groups have no topicTypes here. Those that applied only to remote mirror topics are left out."
        )
    return setting._replace(text=json.dumps(document | {GROUPS.json_key: kept}))


def set_mode(draft: Draft, modes: Collection[str]) -> None:
    """Set the mode of a link from the values of `link.mode` and `connection.mode` that its halves have."""
    if "SOURCE" in modes or "INBOUND" in modes:
        draft.notes.append(
            "The source opened the connections of this link. Now the engine does, directly or by a proxy."
        )
    if "BIDIRECTIONAL" in modes and draft.link.topic_prefix:
        draft.notes.append("The link is not BIDIRECTIONAL, because such a link cannot have a topic prefix.")
    elif "BIDIRECTIONAL" in modes:
        draft.link.mode = v1.LINK_MODE_BIDIRECTIONAL


def mirror_topic(draft: Draft, source: Node, name: Node) -> MirrorTopicDraft:
    """Return the mirror topic with these names. `name` includes the link's prefix, and may be missing.

    Raises:
        ConvertError: A name is invalid.
    """
    usual = draft.link.topic_prefix + source.required()
    for part in (source, name):
        if part.raw() and not is_topic_name(placeholders.filled(part.raw())):
            raise part.error("this is not a valid name of a topic; correct it")
    return MirrorTopicDraft(source.raw(), name.raw() if name.raw() != usual else "")


def note_stopped(draft: Draft, topics: Collection[MirrorTopicDraft]) -> None:
    """List the topics that are no mirror topics any more."""
    if listed := ", ".join(topic.name or draft.link.topic_prefix + topic.source_topic for topic in topics):
        draft.notes.append(f"Not carried over, because they were promoted or failed over: {listed}.")
