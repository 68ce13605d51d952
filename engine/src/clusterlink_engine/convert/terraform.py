"""Print drafts of links as a Terraform configuration."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from google.protobuf.message import Message

from clusterlink_engine.convert import hcl
from clusterlink_engine.convert.draft import REFERENCE, Draft
from clusterlink_engine.convert.link_settings import SECRETS, SERVERS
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


def render(drafts: Sequence[Draft], refusals: Sequence[str] = ()) -> str:
    """Return the configuration for some links. Their notes, and why other links were refused, become comments."""
    variables, links, topics = _Variables(), _Names(), _Names()
    providers, choices = _providers([draft.target for draft in drafts], variables)
    resources = []
    for draft in drafts:
        label = links.take(draft.link.name)
        attributes = choices[draft.target] | _link_attributes(draft, label, variables)
        notes = [hcl.comment(note, is_item=True) for note in draft.notes]
        resources.append("\n".join([*notes, hcl.block(f'resource "clusterlink_link" "{label}"', attributes)]))
        for topic in draft.topics:
            given = {
                "link": hcl.Expression(f"clusterlink_link.{label}.name"),
                "source_topic": topic.source_topic,
                "name": topic.name,
                "status": "PAUSED" if topic.is_paused else "",
            }
            name = topics.take(topic.name or draft.link.topic_prefix + topic.source_topic)
            attributes = choices[draft.target] | {key: value for key, value in given.items() if value}
            resources.append(hcl.block(f'resource "clusterlink_mirror_topic" "{name}"', attributes))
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
    for path, description in draft.inputs.items():
        *groups, name = path.split(".")
        parent = attributes
        for group in groups:
            parent = parent.setdefault(group, {})
        kind = "list(string)" if path == SERVERS else "string"
        variable = variables.add(f"{label}_{name}", description, kind, is_secret=path in SECRETS)
        parent |= {f"{name}_wo": variable, f"{name}_wo_version": 1} if path in SECRETS else {name: variable}
    return dict(_without_references(attributes, label, label, variables))


def _plain(value: Any) -> Any:
    """Return the fields of a message that are set. The attributes of the provider have the same names."""
    if isinstance(value, Message):
        fields = {field.name: _plain(content) for field, content in value.ListFields()}
        return {**_FILTER_DEFAULTS.get(type(value), {}), **{key: part for key, part in fields.items() if part}}
    if isinstance(value, Mapping):
        return dict(sorted(value.items()))
    return value if isinstance(value, str | int) else [_plain(item) for item in value]


def _without_references(value: Any, label: str, name: str, variables: _Variables) -> Any:
    """Replace the texts that a config provider would supply by variables, and put single values before groups."""
    if isinstance(value, dict):
        ordered = sorted(value.items(), key=lambda entry: isinstance(entry[1], dict))
        return {key: _without_references(part, label, key, variables) for key, part in ordered}
    if isinstance(value, list):
        return [_without_references(item, label, name, variables) for item in value]
    if isinstance(value, str) and REFERENCE.search(value):
        return variables.add(f"{label}_{name}", f"Value of {value}.")
    return value
