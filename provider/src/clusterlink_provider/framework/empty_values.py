"""Empty values of optional attributes mean the same as null, because a module cannot omit an attribute. No I/O.

Terraform requires a state to repeat the configured value. So the server removes empty values from all that a resource
gets, and puts them back into what it returns. The resources never see them.
"""

from collections.abc import Mapping
from typing import Any, Final

from clusterlink_provider.framework.cty import UNKNOWN, SetValue, Value, is_wholly_known
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Attribute

Attributes = Mapping[str, Attribute]

# Key in the private data. Its value has the reported values that an empty one hides in the state.
_HIDDEN: Final = "behind_empty"


def in_config(attributes: Attributes, config: Object) -> Object:
    """Return a configuration with null for each empty value, and without the null elements of maps."""
    return {name: _plain(attributes[name], value) for name, value in config.items()}


def _plain(attribute: Attribute, value: Value) -> Value:
    if attribute.nested is not None and isinstance(value, dict):
        return in_config(attribute.nested, value)
    if attribute.nested is not None and isinstance(value, SetValue):
        parts = attribute.nested
        value = SetValue(in_config(parts, each) if isinstance(each, dict) else each for each in value)
    elif isinstance(value, dict):
        value = {key: element for key, element in value.items() if element is not None}
    is_empty = isinstance(value, str | dict | list | SetValue) and not len(value)
    return None if is_empty and attribute.optional and not attribute.if_empty else value


def in_state(attributes: Attributes, state: Object, private: Mapping[str, Any]) -> Object:
    """Replace each empty value of a stored state by its default or reported value."""
    return _resolved(attributes, state, private.get(_HIDDEN, {}), None)


def in_plan(attributes: Attributes, planned: Object, prior: Object | None) -> Object:
    """Replace each empty value of a plan by its default or reported value. `prior` has no empty values."""
    return _resolved(attributes, planned, prior or {}, UNKNOWN)


def _resolved(attributes: Attributes, values: Object, reported: Mapping[str, Any], otherwise: Value) -> Object:
    result: Object = {}
    for name, value in values.items():
        attribute = attributes[name]
        plain = _plain(attribute, value)
        if attribute.nested is not None and isinstance(value, dict):
            result[name] = _resolved(attribute.nested, value, reported.get(name) or {}, otherwise)
        elif value is None or plain is not None:
            result[name] = plain
        elif _is_reported(attribute):
            result[name] = reported.get(name) or otherwise
        else:
            result[name] = _unset(attribute)
    return result


def as_written(attributes: Attributes, values: Object, written: Object, stored: Object | None = None) -> Object:
    """Return values in the form of `written`, wherever both mean the same.

    A plan also passes the `stored` state. Terraform accepts its values in place of configured ones, which spares an update.
    """
    result = dict(values)
    for name, attribute in attributes.items():
        value, given, before = values.get(name), written.get(name), (stored or {}).get(name)
        if attribute.write_only or given is None or value == given:
            continue
        if attribute.nested is not None and isinstance(value, dict) and isinstance(given, dict):
            result[name] = as_written(attribute.nested, value, given, before if isinstance(before, dict) else None)
        elif _may_stay(attribute, before, given, value):
            result[name] = before
        elif _stands_for(attribute, given, value):
            result[name] = given
    return result


def _may_stay(attribute: Attribute, stored: Value, given: Value, value: Value) -> bool:
    if stored is None or not is_wholly_known(value):
        return False
    # An element that was unknown in the saved plan must be in the final one, even if it has turned out to be null.
    if isinstance(given, dict) and isinstance(stored, dict) and not given.keys() <= stored.keys():
        return False
    return _stands_for(attribute, stored, value)


def _stands_for(attribute: Attribute, written: Value, value: Value) -> bool:
    if (plain := _plain(attribute, written)) is not None:
        return bool(plain == value)
    return _is_reported(attribute) or bool(value == _unset(attribute))


def to_store(attributes: Attributes, state: Object | None, written: Object, private: dict[str, Any]) -> Object | None:
    """Return a state in the form of `written`, and store the reported values that this hides."""
    private.pop(_HIDDEN, None)
    if state is None:
        return None
    shown = as_written(attributes, state, written)
    if hidden := _hidden(attributes, state, shown):
        private[_HIDDEN] = hidden
    return shown


def _hidden(attributes: Attributes, values: Object, shown: Object) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for name, attribute in attributes.items():
        value, other = values.get(name), shown.get(name)
        if attribute.nested is not None and isinstance(value, dict) and isinstance(other, dict):
            found[name] = _hidden(attribute.nested, value, other)
        elif _is_reported(attribute) and value != other and is_wholly_known(value):
            found[name] = value
    return {name: value for name, value in found.items() if value}


def _is_reported(attribute: Attribute) -> bool:
    return attribute.computed and not attribute.has_default


def _unset(attribute: Attribute) -> Value:
    return attribute.default if attribute.has_default else None
