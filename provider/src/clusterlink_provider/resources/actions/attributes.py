"""Attributes of actions from the table of operations, and the request that their values make."""

from collections.abc import Mapping
from typing import Any

from clusterlink_proto import v1
from clusterlink_proto.operations import messages
from clusterlink_proto.operations.options import DIRECTION, QUIET_FOR, Clients, Option, OptionType
from clusterlink_proto.operations.table import OperationSpec
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Attribute, Schema, optional, required
from clusterlink_provider.resources import durations, stop_options, validators
from clusterlink_provider.resources.actions.running import LINK, names_in, timeout_attribute, topics_attribute

_TYPES: Mapping[OptionType, tuple[Any, ...]] = {
    OptionType.FLAG: (cty.BOOL,),
    OptionType.DURATION: (cty.STRING, durations.valid_duration, stop_options.valid_quiet_time),
    OptionType.COUNT: (cty.NUMBER, validators.at_least(0)),
    OptionType.OFFSET: (cty.STRING, validators.start_offset),
    OptionType.NAMES: (cty.set_of(cty.STRING),),
}

_NAMED_TOPICS = required("Names of mirror topics of the link.", cty.set_of(cty.STRING), validators.not_empty)


def schema_of(row: OperationSpec, note: str = "", **more: Attribute) -> Schema:
    """Return the schema of an operation's action. `note` and `more` have what only Terraform needs."""
    attributes = {"link": LINK}
    if not row.is_for_link:
        text = f"Names of mirror topics of the link. Default: all its {row.of_all}."
        attributes["mirror_topics"] = topics_attribute(text) if row.of_all else _NAMED_TOPICS
    attributes |= {option.name: _attribute(row, option) for option in row.offered(Clients.TERRAFORM)} | more
    text = "Longest time to wait. The engine continues afterwards."
    attributes["timeout"] = timeout_attribute(row.timeout, text, has_quiet_time=QUIET_FOR in row.options)
    return Schema(description=f"{row.description} {note}".rstrip(), attributes=attributes)


def _attribute(row: OperationSpec, option: Option) -> Attribute:
    text = row.text_of(option)
    if not option.choices:
        return optional(f"{text} Default `false`." if option.type is OptionType.FLAG else text, *_TYPES[option.type])
    # An action must be safe to invoke again, and a restore would otherwise turn the topics each time.
    declare = required if option.name == DIRECTION.name and not row.verb.is_reverse else optional
    return declare(text, cty.STRING, validators.one_of(*option.values))


def preview_request(row: OperationSpec, config: Object) -> v1.StartOperationRequest:
    """Return the request for the preview of an operation with the values of an action."""
    values: dict[str, Any] = {"wait_for_copy": row.verb.is_stop and QUIET_FOR in row.options}
    for option in row.offered(Clients.TERRAFORM):
        value: Any = config.get(option.name)
        if value is None:
            continue
        if option.type is OptionType.DURATION:
            value = durations.milliseconds(value)
        elif option.type is OptionType.COUNT:
            value = int(value)
        values[option.name] = sorted(value) if option.type is OptionType.NAMES else value
    return messages.preview_request(row, config["link"], names_in(config, "mirror_topics"), values)
