"""What all forms of Cluster Linking have in common: link files, Terraform states and resources of Kubernetes."""

import json
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from clusterlink_engine.configs import link_properties
from clusterlink_engine.convert import link_settings, placeholders
from clusterlink_engine.convert.draft import Draft, Input, MirrorTopicDraft, Setting, Settings, link_name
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

_TOKEN = "remote_cluster.connector_token_sha256"  # noqa: S105 - the name of the attribute
_OTHER_PREFIX = "other-site."
_TWO_SITES = (
    "This link copies to this site. Give the other site an engine with a link in the opposite direction. Its topic_prefix "
    "is the remote_prefix of the group filters here."
)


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
    # Confluent's form of two active sites. Here each of them has a link of its own.
    texts = {key: setting.text for key, setting in settings.items()}
    if has_two_sites := texts.get("link.mode", "").upper() == "BIDIRECTIONAL" and bool(
        texts.get("cluster.link.prefix")
    ):
        settings = {key: setting for key, setting in settings.items() if key != "link.mode"}
        draft.notes.append(_TWO_SITES)
    if GROUPS.filters in settings:
        settings = settings | {
            GROUPS.filters: _without_topic_types(draft, settings[GROUPS.filters], has_two_sites=has_two_sites)
        }
    ignored = link_settings.apply(draft, settings, defaults)
    for entry in draft.link.consumer_offset_sync.group_filters:
        if entry.remote_prefix == _OTHER_PREFIX:
            entry.remote_prefix = "<remote_prefix>"  # A placeholder becomes a variable.
    _complete_inbound(draft)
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


def _complete_inbound(draft: Draft) -> None:
    if draft.link.connection_mode == "OUTBOUND":
        draft.link.connection_mode = ""
    if (
        draft.link.connection_mode
        and not draft.link.remote_cluster.connector_token_sha256
        and _TOKEN not in draft.inputs
    ):
        draft.inputs[_TOKEN] = Input("Hash that `clusterlink token new NAME --connector` prints.")
        draft.notes.append("Run `clusterlink connect` at the source, in place of the link's other half.")


def _without_topic_types(draft: Draft, setting: Setting, *, has_two_sites: bool) -> Setting:
    """Keep the filters for groups that apply to the mirror topics of the destination, as all filters do here."""
    try:
        document = json.loads(setting.text)
        entries = document[GROUPS.json_key]
        types = [
            entry.pop("topicTypes", None) or (["LOCAL", "REMOTE"] if has_two_sites else ["LOCAL"]) for entry in entries
        ]
        kept = []
        for entry, own in zip(entries, types, strict=True):
            moves = (
                has_two_sites and "REMOTE" in "".join(own).upper() and str(entry.get("filterType")).upper() != "EXCLUDE"
            )
            if moves or "LOCAL" in "".join(own).upper():
                kept.append(entry | {"remotePrefix": _OTHER_PREFIX} if moves else entry)
    except (ValueError, RecursionError, LookupError, TypeError, AttributeError):
        return setting  # `link_settings` says what is wrong with it.
    if placeholders.find(str(types)):
        raise setting.unresolved()
    if not has_two_sites and any(own != ["LOCAL"] for own in types):
        draft.notes.append(
            "Filters for groups have no topicTypes here. Those that applied only to remote mirror topics are left out."
        )
    return setting._replace(text=json.dumps(document | {GROUPS.json_key: kept}))


def set_mode(draft: Draft, modes: Collection[str]) -> None:
    """Set the mode of a link from the values of `link.mode` and `connection.mode` that its halves have."""
    if "SOURCE" in modes or "INBOUND" in modes:
        draft.link.connection_mode = "INBOUND"
        _complete_inbound(draft)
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
