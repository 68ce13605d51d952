"""Print drafts of links as a Terraform configuration."""

import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from google.protobuf.message import Message

from clusterlink_engine.convert import hcl, placeholders
from clusterlink_engine.convert.draft import Draft, MirrorTopicDraft
from clusterlink_engine.convert.link_settings import SECRETS
from clusterlink_proto import v1
from clusterlink_proto.link.table import ACL_FILTER, NAME_FILTER

_HEADER = """\
terraform {
  required_version = ">= 1.11"
  required_providers {
    clusterlink = {
      source = "clusterlink/clusterlink"
    }
  }
}"""

# The API has defaults for the fields of a filter, but the provider requires all of them.
_FILTER_DEFAULTS: Mapping[type, Mapping[str, str]] = {
    v1.Filter: {part.name: part.default or "" for part in NAME_FILTER},
    v1.AclFilter: {part.name: part.default or "" for part in ACL_FILTER},
}


class _Names:
    """Distinct names that Terraform accepts."""

    def __init__(self) -> None:
        self._taken: set[str] = set()

    def take(self, text: str) -> str:
        """Return a new name that resembles a text."""
        base = re.sub(r"[^a-z0-9]+", "_", text.lower()).strip("_")
        name = base = base if base[:1].isalpha() else f"n_{base}"
        number = 1
        while name in self._taken:
            number += 1
            name = f"{base}_{number}"
        self._taken.add(name)
        return name


class _Variables:
    """Declarations of the variables of a configuration."""

    def __init__(self) -> None:
        self.blocks: list[str] = []
        self._names = _Names()

    def add(self, name: str, description: str, kind: str = "string", *, is_secret: bool = False) -> hcl.Expression:
        """Declare a variable, and return the reference to it."""
        name = self._names.take(name)
        secrecy = {"sensitive": True, "ephemeral": True} if is_secret else {}
        attributes = {"description": description, "type": hcl.Expression(kind), **secrecy}
        self.blocks.append(hcl.block(f'variable "{name}"', attributes))
        return hcl.Expression(f"var.{name}")


def render(drafts: Sequence[Draft], refusals: Sequence[str] = (), existing: Collection[str] = ()) -> str:
    """Return the configuration for some links. Their notes, and why other links were refused, become comments.

    `existing` has the import ids of the links and mirror topics that the engine has already.
    """
    variables, links, topics = _Variables(), _Names(), _Names()
    providers, choices = _providers([draft.target for draft in drafts], variables)
    resources = []
    for draft in drafts:
        label = links.take(draft.link.name)
        filler = _Filler(draft, label, variables)
        attributes = choices[draft.target] | filler.fill(_link_attributes(draft, label, variables))
        notes = [hcl.comment(note, is_item=True) for note in draft.notes]
        resources.append("\n".join([*notes, hcl.block(f'resource "clusterlink_link" "{label}"', attributes)]))
        ids = {f"clusterlink_link.{label}": draft.link.name}
        for topic in draft.topics:
            mirror = topic.name or draft.link.topic_prefix + topic.source_topic
            name = topics.take(mirror)
            ids[f"clusterlink_mirror_topic.{name}"] = f"{draft.link.name}/{mirror}"
            attributes = choices[draft.target] | filler.fill(_topic_attributes(topic, label))
            resources.append(hcl.block(f'resource "clusterlink_mirror_topic" "{name}"', attributes))
        resources += [
            hcl.block("import", {"to": hcl.Expression(to), "id": id_}) for to, id_ in ids.items() if id_ in existing
        ]
    return "\n\n".join([*map(hcl.comment, refusals), _HEADER, *providers, *variables.blocks, *resources]) + "\n"


def _providers(targets: list[str], variables: _Variables) -> tuple[list[str], dict[str, dict[str, Any]]]:
    """Return a provider for each destination, and for each the attributes with which a resource chooses it."""
    head, aliases = 'provider "clusterlink"', _Names()
    choices: dict[str, dict[str, Any]] = {target: {} for target in targets}
    blocks = []
    for target in choices:
        engine = f"engine whose local cluster is {target or 'the destination'}"
        if len(choices) == 1:
            text = f"The {engine}. Set endpoint and token here, or CLUSTERLINK_ENDPOINT and CLUSTERLINK_TOKEN."
            blocks.append(f"{hcl.comment(text)}\n{hcl.block(head, {})}")
            continue
        alias = aliases.take(target or "destination")
        endpoint = variables.add(f"{alias}_engine", f"Address (host:port) of the {engine}.")
        text = f"The {engine}. Add token and tls if it needs them."
        blocks.append(f"{hcl.comment(text)}\n{hcl.block(head, {'alias': alias, 'endpoint': endpoint})}")
        choices[target]["provider"] = hcl.Expression(f"clusterlink.{alias}")
    return blocks, choices


def _link_attributes(draft: Draft, label: str, variables: _Variables) -> dict[str, Any]:
    attributes: dict[str, Any] = _plain(draft.link)
    if draft.link.mode:
        attributes["mode"] = v1.LinkMode.Name(draft.link.mode).removeprefix("LINK_MODE_")
    if not draft.link.consumer_offset_sync.enable and not draft.link.topic_prefix:
        attributes.setdefault("consumer_offset_sync", {})["enable"] = False  # The provider's default differs.
    for path, (description, kind, factor) in draft.inputs.items():
        *groups, name = path.split(".")
        parent = attributes
        for group in groups:
            parent = parent.setdefault(group, {})
        # Several features have the same attributes, and an interval in seconds must not be called milliseconds.
        title = name if path.startswith("remote_cluster.") else path.removesuffix("_ms" if factor != 1 else "")
        variable = variables.add(f"{label}_{title}", description, kind, is_secret=path in SECRETS)
        if factor != 1:
            variable = hcl.Expression(f"{variable.code} * {factor}")
        parent |= {f"{name}_wo": variable, f"{name}_wo_version": 1} if path in SECRETS else {name: variable}
    return attributes


def _topic_attributes(topic: MirrorTopicDraft, label: str) -> dict[str, Any]:
    given = {
        "link": hcl.Expression(f"clusterlink_link.{label}.name"),
        "source_topic": topic.source_topic,
        "name": topic.name,
        "initial_direction": "LOCAL_TO_REMOTE" if topic.is_outgoing else "",
        "status": "PAUSED" if topic.is_paused else "",
        "replication_factor": topic.replication_factor,
        "retention_ms": topic.retention_ms,
        "config": dict(topic.config),
    }
    return {key: value for key, value in given.items() if value}


def _plain(value: Any) -> Any:
    """Return the fields of a message that are set. The attributes of the provider have the same names."""
    if isinstance(value, Message):
        fields = {field.name: _plain(content) for field, content in value.ListFields()}
        return {**_FILTER_DEFAULTS.get(type(value), {}), **{key: part for key, part in fields.items() if part}}
    if isinstance(value, Mapping):
        return dict(sorted(value.items()))
    return value if isinstance(value, str | int) else [_plain(item) for item in value]


class _Filler:
    """Variables for the placeholders of one link."""

    def __init__(self, draft: Draft, label: str, variables: _Variables) -> None:
        self._joins_patterns, self._label, self._variables = draft.joins_patterns, label, variables
        self._known: dict[str, hcl.Expression] = {}

    def fill(self, value: Any, name: str = "", *, is_list: bool = False) -> Any:
        """Replace placeholders by variables, and put single values before groups."""
        if isinstance(value, dict):
            is_list = self._joins_patterns and value.get("pattern_type") == "REGEX"
            ordered = sorted(value.items(), key=lambda entry: isinstance(entry[1], dict))
            return {
                key: self.fill(part, name if key == "name" and name else key, is_list=is_list) for key, part in ordered
            }
        if isinstance(value, list):
            return [self.fill(item, name) for item in value]
        if not isinstance(value, str) or not placeholders.find(value):
            return value
        # The name of the attribute would mislead for a part of a value, such as the stage in the names of topics.
        title = name if placeholders.is_whole(value) and not is_list else ""
        parts = enumerate(placeholders.split(value))
        return hcl.template(self._variable(part, title, is_list=is_list) if at % 2 else part for at, part in parts)

    def _variable(self, placeholder: str, name: str, *, is_list: bool) -> hcl.Expression:
        # People write the same hint, such as <changeme>, for different values.
        if placeholder not in self._known or placeholder.startswith("<"):
            title = name or placeholders.name_of(placeholder)
            self._known[placeholder] = self._variables.add(f"{self._label}_{title}", f"Value of {placeholder}.")
        variable = self._known[placeholder]
        return hcl.Expression(f'replace({variable.code}, "/ *, */", "|")') if is_list else variable
