"""Turn a flow of MirrorMaker 2 into a link."""

import re
from dataclasses import dataclass, field

from clusterlink_engine.configs.properties import has_comment, is_quoted
from clusterlink_engine.convert import link_settings, patterns, placeholders
from clusterlink_engine.convert.draft import Draft, Input, MirrorTopicDraft, Setting, Settings, below, link_name
from clusterlink_engine.model import names, topic_settings
from clusterlink_engine.model.filters import Filter, named, select
from clusterlink_engine.model.properties import REPLICATION_FACTOR
from clusterlink_proto import v1
from clusterlink_proto.link.filters import ANY

CONVERTERS = ("key.converter", "value.converter", "header.converter")
SOURCE_CLUSTER, TARGET_CLUSTER = "source.cluster.", "target.cluster."

_IDENTITY_POLICIES = ("IdentityReplicationPolicy", "LegacyReplicationPolicy")
_DEFAULT_POLICY = "org.apache.kafka.connect.mirror.DefaultReplicationPolicy"
# Later ones override earlier ones.
_CONSUMER_PREFIXES = (SOURCE_CLUSTER, "consumer.", "source.consumer.")
# Settings that say what the connector is, or how it reaches the destination, which is the engine's own cluster.
_IMPLIED = re.compile(r"name|enabled|connector\.class|target\..*|source\.(admin|producer)\.(ssl|sasl|security)\..*")
_WHOLE_NUMBER = re.compile(r"(\+?[0-9]{1,9}|-[0-9]{1,19})(\s*#.*)?")
# MirrorMaker 2 excludes these by default. The others of its list make no difference to a link.
_NOT_COPIED = "min.insync.replicas and unclean.leader.election.enable"
# MirrorMaker 2 copies no permission to write.
_ACCESS = (("READ", "ALLOW"), ("DESCRIBE", "ALLOW"), ("ANY", "DENY"))


@dataclass
class Flow:
    """Replication from one cluster to another, as the settings of its connectors."""

    source: str
    target: str
    records: Settings
    """Settings of the MirrorSourceConnector."""
    groups: Settings
    """Settings of the MirrorCheckpointConnector; empty if there is none."""
    is_paused: bool = False
    properties: dict[str, str] = field(default_factory=dict)
    """Properties of the link that the file does not give as settings of Kafka."""
    inputs: dict[str, Input] = field(default_factory=dict)
    """See `Draft.inputs`."""
    unused: list[str] = field(default_factory=list)
    """Names of further settings in the file."""


class _Connector:
    """Settings of a connector. It remembers which of them were used.

    A placeholder counts as used only after `carry`, so one that gets no variable is listed as not carried over.
    """

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.implied = {key: setting for key, setting in settings.items() if _IMPLIED.fullmatch(key)}
        self.used = {setting.name for setting in self.implied.values()}

    def find(self, *keys: str) -> Setting | None:
        """Return the first of these settings that is set."""
        found = [self.settings[key] for key in keys if key in self.settings]
        self.used.update(setting.name for setting in found if not setting.has_placeholder)
        return found[0] if found else None

    def get(self, *keys: str, default: str) -> Setting:
        """Return the first of these settings that is set, or the default of MirrorMaker 2."""
        return self.find(*keys) or Setting(default, keys[0], "default")

    def carry(self, setting: Setting) -> str:
        """Return the text of a setting for a place in the draft, where its placeholders become variables."""
        self.used.add(setting.name)
        return setting.text

    def number(self, key: str) -> int:
        """Return a whole number. Anything else gives 0, and is listed as not carried over."""
        if key in self.settings and (found := _WHOLE_NUMBER.fullmatch(self.settings[key].text)):
            self.used.add(self.settings[key].name)
            return int(found[1])
        return 0

    def placeholder(self, key: str) -> Setting | None:
        """Return a setting if it has a placeholder."""
        return self.settings[key] if key in self.settings and self.settings[key].has_placeholder else None

    def may_run(self, task: str, *, default: str = "true") -> bool:
        """Return whether a periodic task runs, or a placeholder decides it. A negative interval switches it off."""
        switch, seconds = self.get(f"{task}.enabled", default=default), self.number(f"{task}.interval.seconds")
        return (switch.has_placeholder or switch.is_true()) and seconds >= 0


def convert(flow: Flow) -> Draft:
    """Return the link that replaces a flow.

    Raises:
        ConvertError: The flow changes records, or has a setting that cannot be left out.
    """
    records, groups = _Connector(flow.records), _Connector(flow.groups)
    if switch := records.placeholder("enabled"):
        raise switch.unresolved()
    _refuse_changes(records)
    link = v1.Link(name=link_name(f"{flow.source}-to-{flow.target}"), paused=flow.is_paused)
    draft = Draft(link, flow.target, inputs=dict(flow.inputs), joins_patterns=True)
    draft.notes.append(
        "The link cannot continue topics that MirrorMaker 2 has filled, because their offsets differ from those of the "
        "source. If they have a prefix, remove topic_prefix to mirror beside them. Otherwise stop MirrorMaker 2, and delete "
        "its copies if the source still has all their records."
    )
    ignored = _connect(draft, records, flow.properties)
    own_topics = _name_topics(draft, records, flow)
    topics = _select_topics(draft, records, own_topics)
    _sync_groups(draft, groups)
    _sync_topic_settings(draft, records)
    _sync_acls(draft, records, topics)
    _note_fixed_selections(draft, records, groups)
    if given_replicas := records.placeholder("replication.factor"):
        link.config[REPLICATION_FACTOR] = records.carry(given_replicas)
    elif (replicas := records.number("replication.factor")) > 0:
        link.config[REPLICATION_FACTOR] = str(replicas)
    elif "replication.factor" not in records.settings:
        draft.notes.append(
            f"The copies had 2 replicas. Mirror topics get those of their sources, or {REPLICATION_FACTOR}."
        )
    for key in ("topic.filter.class", "group.filter.class", "config.property.filter.class"):
        if (custom := records.find(key) or groups.find(key)) and not custom.value.startswith("org.apache.kafka."):
            draft.notes.append(f"{custom.name} is a class of your own, so the link may copy more. Check its filters.")
    given = {setting.name for setting in (*flow.records.values(), *flow.groups.values())}
    draft.note_unused([*flow.unused, *ignored, *(given - records.used - groups.used)])
    implied = {key: setting for part in (records, groups) for key, setting in part.implied.items()}
    draft.note_not_needed({key: setting for key, setting in implied.items() if key != "target.cluster.alias"})
    return draft


def _refuse_changes(records: _Connector) -> None:
    if (transforms := records.find("transforms")) and transforms.items():
        raise transforms.error(
            "transforms can change, drop or reroute records, but a mirror topic is an exact copy. Keep this flow in "
            "MirrorMaker 2. If they only rename topics, remove them from a copy of the file, and name the mirror topics "
            "in Terraform"
        )
    for key in CONVERTERS:
        if (converter := records.find(key)) and not converter.value.endswith("ByteArrayConverter"):
            raise converter.error(
                "a converter other than ByteArrayConverter changes records, but a mirror topic is an exact copy. Keep "
                "this flow in MirrorMaker 2"
            )


def _connect(draft: Draft, records: _Connector, properties: dict[str, str]) -> list[str]:
    """Give the link the connection and the start of the flow's consumer, and return the names of ignored settings."""
    consumer: Settings = {}
    for prefix in _CONSUMER_PREFIXES:
        found = below(records.settings, prefix)
        consumer |= {key: setting for key, setting in found.items() if link_settings.is_connection(key)}
        records.used.update(setting.name for key, setting in found.items() if key in consumer)
    start = records.find("source.consumer.auto.offset.reset", "consumer.auto.offset.reset")
    if start and start.has_placeholder:
        draft.link.mirror_start_offset = records.carry(start)
    elif start and start.value.lower() == "latest":
        draft.link.mirror_start_offset = "latest"
    return link_settings.apply(draft, consumer, properties)


def _name_topics(draft: Draft, records: _Connector, flow: Flow) -> list[str]:
    """Set the prefix, and return expressions for the topics that the replication policy does not copy."""
    policy = records.get("replication.policy.class", default=_DEFAULT_POLICY)
    separator = records.get("replication.policy.separator", default=".").value
    alias = records.get("source.cluster.alias", default=flow.source)
    mark, target = map(_as_pattern, (separator or ".", flow.target))
    # Before Kafka 4.0, all names that end with `.internal` or `-internal` were skipped. The version is unknown, and a
    # missing topic would do more harm than an extra one.
    skipped = [f"(mm2.*|.*{mark}checkpoints){mark}internal", f"(.*{mark})?heartbeats"]
    if policy.value == _DEFAULT_POLICY:
        draft.link.topic_prefix = records.carry(alias) + separator
        if separator:  # Copies that came from the destination must not return to it.
            skipped.append(f"(.*{mark})?{target}{mark}.*")
    elif not policy.value.endswith(_IDENTITY_POLICIES):
        draft.inputs["topic_prefix"] = Input(f"What the class in {policy.name} puts before names, or null for nothing.")
        draft.notes.append(
            f"{policy.name} is a class of your own, so the names of the copies are unknown. Set the variable for "
            "topic_prefix, and exclude topics that are copies themselves."
        )
    return skipped


def _as_pattern(text: str) -> str:
    return placeholders.rewrite(text, lambda part: re.escape(part).replace(r"\-", "-"), r"\Q{}\E".format)


def _note_slips(draft: Draft, setting: Setting) -> None:
    """Note quotes and comments in a list of patterns. They are no errors, because a pattern can have any character."""
    if any(map(is_quoted, [setting.text, *placeholders.split_list(setting.text)])):
        draft.notes.append(
            f"A pattern of {setting.name} is in quotes. They are a part of it, as they were in MirrorMaker 2. Remove them from "
            "the filters, or these miss their names."
        )
    if has_comment(setting.text):
        draft.notes.append(
            f'{setting.name} has a "#" after a space. That is a part of the pattern, as it was in MirrorMaker 2. If it '
            "begins a comment, remove the comment from the filters, or these miss their names."
        )


def _select_topics(draft: Draft, records: _Connector, skipped: list[str]) -> list[Filter]:
    """Make the link mirror the topics of the flow, and return the filters."""
    include, exclude = records.get("topics", default=".*"), records.find("topics.exclude", "topics.blacklist")
    for setting in filter(None, (include, exclude)):
        _note_slips(draft, setting)
    filters = _with_plain_dots(draft, patterns.included(include))
    filters += patterns.excluded(exclude) if exclude else []
    if not _only_names(filters):
        defaults = skipped if exclude else [*skipped, r".*\.replica"]
        filters += [Filter(name=name, pattern_type="REGEX", filter_type="EXCLUDE") for name in defaults]
        draft.notes.append(
            'Patterns select no topics whose names begin with "_", such as _schemas. Add a clusterlink_mirror_topic '
            "for each that you need."
        )
    internal = sorted(filter(names.is_internal, named([entry for entry in filters if not _is_open(entry)])))
    draft.topics += [MirrorTopicDraft(name) for name in internal if not name.startswith("__")]
    filters = [entry for entry in filters if not (entry.filter_type == "INCLUDE" and names.is_internal(entry.name))]
    if _includes(filters):
        draft.link.auto_create_mirror_topics.enable = True
        draft.link.auto_create_mirror_topics.filters.extend(_messages(filters))
        kept = "\n".join(entry.name for entry in filters)
        for setting in filter(None, (include, exclude)):
            if all(found in kept for found in placeholders.find(setting.text)):
                records.carry(setting)
    elif not draft.topics:
        draft.notes.append("The flow selects no topic that a link mirrors by itself.")
    return filters


def _with_plain_dots(draft: Draft, filters: list[Filter]) -> list[Filter]:
    """Read expressions such as `shop.orders` as names, because a long list of them would exceed the limits of REGEX."""
    plain = {entry for entry in _includes(filters) if entry.pattern_type == "REGEX" and names.is_topic_name(entry.name)}
    if plain:
        draft.notes.append(
            'A dot in the name of a listed topic means a dot. In MirrorMaker 2 it also matched "-" or "_".'
        )
    return [Filter(name=entry.name) if entry in plain else entry for entry in filters]


def _sync_groups(draft: Draft, groups: _Connector) -> None:
    include = groups.get("groups", default=".*")
    exclude = groups.get("groups.exclude", "groups.blacklist", default="console-consumer-.*, connect-.*, __.*")
    tasks = [groups.may_run("sync.group.offsets", default="false"), groups.may_run("emit.checkpoints")]
    if not (all(tasks) and placeholders.split_list(include.text)):
        draft.notes.append(
            "The flow does not commit the offsets of consumer groups at the destination, and a link writes no "
            "checkpoints. Enable consumer_offset_sync if consumers are to move."
        )
        return
    sync = draft.link.consumer_offset_sync
    sync.enable = True
    sync.group_filters.extend(_messages([*patterns.included(include), *patterns.excluded(exclude)]))
    for setting in (include, exclude):
        groups.carry(setting)
        _note_slips(draft, setting)
    conditions = ("sync.group.offsets.enabled", "emit.checkpoints.enabled", "emit.checkpoints.interval.seconds")
    _switch_by_variable(draft, "consumer_offset_sync", groups, *conditions)
    _set_interval(draft, "consumer_offset_sync", groups, "sync.group.offsets")


def _switch_by_variable(draft: Draft, feature: str, connector: _Connector, *keys: str) -> None:
    """Let a variable enable a feature, if placeholders in switches or intervals decided whether its task ran."""
    conditions = [
        f"{connector.carry(setting)} ({key}) is {'true' if key.endswith('.enabled') else 'not negative'}"
        for key in keys
        if (setting := connector.placeholder(key))
    ]
    if conditions:
        draft.inputs[f"{feature}.enable"] = Input(f"Whether {' and '.join(conditions)}.", "bool")


def _set_interval(draft: Draft, feature: str, connector: _Connector, task: str) -> None:
    key = f"{task}.interval.seconds"
    if setting := connector.placeholder(key):
        description = f"Value of {connector.carry(setting)}, in seconds. If it is negative, disable {feature}."
        draft.inputs[f"{feature}.interval_ms"] = Input(description, "number", factor=1000)
    elif (seconds := connector.number(key)) > 0:
        getattr(draft.link, feature).interval_ms = seconds * 1000


def _note_fixed_selections(draft: Draft, records: _Connector, groups: _Connector) -> None:
    for kind, connector, feature in (
        ("topics", records, draft.link.auto_create_mirror_topics),
        ("groups", groups, draft.link.consumer_offset_sync),
    ):
        if feature.enable and not connector.may_run(f"refresh.{kind}"):
            draft.notes.append(
                f"The flow looked for {kind} only at its start, because refresh.{kind}.enabled is false or "
                f"refresh.{kind}.interval.seconds is negative. The link also copies those that are created later."
            )


def _sync_topic_settings(draft: Draft, records: _Connector) -> None:
    if not records.may_run("sync.topic.configs"):
        draft.has_own_retention = True
        draft.notes.append("A link always copies topic settings. Choose which with topic_config_sync.include.")
    _set_interval(draft, "topic_config_sync", records, "sync.topic.configs")
    exclude = records.find("config.properties.exclude", "config.properties.blacklist")
    if not exclude:
        draft.notes.append(
            f"A link copies {_NOT_COPIED}, which MirrorMaker 2 did not, and also what a topic has from the defaults "
            "of its brokers. Choose the settings with topic_config_sync.include."
        )
    elif exclude.has_placeholder:
        raise exclude.unresolved()
    else:
        known = sorted(topic_settings.ALWAYS | topic_settings.CONFIGURABLE)
        kept = set(select([Filter(name=ANY), *patterns.excluded(exclude)], known))
        if not kept >= topic_settings.CONFIGURABLE:
            draft.link.topic_config_sync.include.extend(sorted(kept | topic_settings.ALWAYS))
        if forced := topic_settings.ALWAYS - kept:
            draft.notes.append(f"{exclude.name} cannot exclude what a link always copies: {', '.join(sorted(forced))}.")
        if "cleanup.policy" in forced:
            draft.notes.append(
                "The mirror of a compacted topic is compacted too, so it keeps no older values of a key."
            )


def _sync_acls(draft: Draft, records: _Connector, filters: list[Filter]) -> None:
    if not records.may_run("sync.topic.acls"):
        return
    link = draft.link
    if link.topic_prefix or "topic_prefix" in draft.inputs:
        draft.notes.append(
            "ACLs are not copied, because a link with a topic prefix cannot do that. Create them yourself."
        )
    elif not _only_names(filters) or not named(filters):
        # A filter for all names would also give access to the destination's own topics.
        draft.notes.append(
            "ACLs are not copied, because acl_sync cannot select topics by a pattern. Add it with the topics or "
            "principals that you need."
        )
    else:
        link.acl_sync.enable = True
        _switch_by_variable(draft, "acl_sync", records, "sync.topic.acls.enabled")
        _set_interval(draft, "acl_sync", records, "sync.topic.acls")
        for topic in sorted(named(filters)):
            for operation, permission in _ACCESS:
                link.acl_sync.filters.add(
                    resource_type="TOPIC",
                    resource_name=topic,
                    pattern_type="LITERAL",
                    operation=operation,
                    permission_type=permission,
                )
        draft.notes.append(
            "acl_sync copies denials, and permissions to read and describe. MirrorMaker 2 also turned ALL into READ; "
            "create those ACLs yourself. Remove acl_sync if a cluster has no authorizer."
        )


def _includes(filters: list[Filter]) -> list[Filter]:
    return [entry for entry in filters if entry.filter_type == "INCLUDE"]


def _only_names(filters: list[Filter]) -> bool:
    is_literal = all(entry.pattern_type == "LITERAL" and entry.name != ANY for entry in _includes(filters))
    return is_literal and not any(map(_is_open, filters))


def _is_open(entry: Filter) -> bool:
    return bool(placeholders.find(entry.name))


def _messages(filters: list[Filter]) -> list[v1.Filter]:
    return [v1.Filter(**entry.model_dump()) for entry in dict.fromkeys(filters)]
