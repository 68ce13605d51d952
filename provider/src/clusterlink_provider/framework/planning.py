"""Computation of a planned state from the prior state, the configuration and the schema, without I/O.

The steps are those of Terraform's own framework:

1. Remove write-only values, which Terraform includes in its proposal.
2. Set defaults where the configuration is null.
3. If anything differs from the prior state, make computed attributes unknown that the configuration
   does not set, except those that keep their value.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from clusterlink_provider.framework.cty import UNKNOWN, Unknown, Value, is_wholly_known
from clusterlink_provider.framework.paths import Path
from clusterlink_provider.framework.schema import Attribute, Schema

Object = dict[str, Value]


@dataclass(frozen=True, slots=True)
class Planned:
    """A planned state, and the sorted paths of attributes whose change requires a replacement."""

    state: Object
    replace: tuple[Path, ...]


def plan(schema: Schema, prior: Object | None, proposed: Object, config: Object) -> Planned:
    """Plan a create (without a prior state) or an update.

    Args:
        schema: Schema of the resource.
        prior: Current state; None for a create.
        proposed: Terraform's merge of state and configuration.
        config: Configuration, with null for attributes that are not set.
    """
    state = _with_defaults(schema.attributes, schema.without_write_only(proposed), config)
    if prior is not None:
        # Terraform accepts the prior value instead of the configured one, if it is not null.
        state |= {
            name: prior[name] for name, attribute in schema.attributes.items() if attribute.create_only and prior[name]
        }
    if prior is None or state != prior:
        state = _with_unknowns(schema.attributes, state, config, prior)
    changes = [] if prior is None else _changes_that_replace(schema.attributes, prior, state, ())
    return Planned(state, tuple(sorted(changes, key=str)))


def reset_computed(schema: Schema, prior: Object, state: Object, config: Object) -> Object:
    """Make computed attributes unknown. A resource calls this after it has changed the plan itself."""
    return _with_unknowns(schema.attributes, state, config, prior)


def with_prior_values(schema: Schema, prior: Object, planned: Object, config: Object, paths: Iterable[Path]) -> Object:
    """Return a plan that leaves the attributes at these paths unchanged. If no other one changes, that is the prior state."""
    for path in paths:
        planned = _with_value_of(prior, planned, path)
    return dict(prior) if planned in (prior, reset_computed(schema, prior, prior, config)) else planned


def _with_value_of(source: Object, target: Object, path: Path) -> Object:
    name, rest = str(path[0]), path[1:]
    return target | {name: _with_value_of(source[name], target[name], rest) if rest else source[name]}


def unplanned_changes(
    attributes: Mapping[str, Attribute], planned: Mapping[str, Value], state: Mapping[str, Value], path: Path = ()
) -> Iterator[Path]:
    """Yield the attributes that were known in the plan but differ in the state, which Terraform calls a bug."""
    for name, attribute in attributes.items():
        before, after, here = planned.get(name), state.get(name), (*path, name)
        if attribute.nested is not None and isinstance(before, dict) and isinstance(after, dict):
            yield from unplanned_changes(attribute.nested, before, after, here)
        elif is_wholly_known(before) and before != after:
            yield here


def keep_unset(
    attributes: Mapping[str, Attribute], planned: Mapping[str, Value], state: Object, config: Mapping[str, Value]
) -> Object:
    """Return the state after an apply, with the planned values of attributes that the configuration does not set.

    Such a value can change between plan and apply, for example the number of partitions. Terraform only accepts the
    planned one, and its next refresh reads the current one.
    """
    result = dict(state)
    for name, attribute in attributes.items():
        before, after, given = planned.get(name), state.get(name), config.get(name)
        if attribute.nested is not None and isinstance(before, dict) and isinstance(after, dict):
            parts = given if isinstance(given, dict) else {}
            result[name] = keep_unset(attribute.nested, before, after, parts)
        elif _is_reported(attribute, given) and is_wholly_known(before):
            result[name] = before
    return result


def _is_reported(attribute: Attribute, given: Value) -> bool:
    """Return whether neither the configuration nor a default sets an attribute, so that its value is only reported."""
    return given is None and attribute.computed and not attribute.has_default


def shortest_config(attributes: Mapping[str, Attribute], state: Mapping[str, Value]) -> Object:
    """Return the shortest configuration that leaves a state unchanged.

    It omits defaults, and values that an object keeps if the configuration does not set them.
    """
    return {name: _configured(attribute, state.get(name)) for name, attribute in attributes.items()}


def _configured(attribute: Attribute, value: Value) -> Value:
    if attribute.write_only or (attribute.computed and not attribute.has_default):
        return None
    if attribute.nested is None or not isinstance(value, dict):
        return None if attribute.has_default and value == attribute.default else value
    parts = shortest_config(attribute.nested, value)
    is_default = attribute.has_default and attribute.default is not None
    return None if is_default and not any(part is not None for part in parts.values()) else parts


def fill_defaults(schema: Schema, state: Object) -> Object:
    """Replace null by defaults.

    Otherwise an imported object would show a change for values that import cannot know.
    """
    filled = dict(state)
    for name, attribute in schema.attributes.items():
        if filled.get(name) is None and attribute.has_default:
            filled[name] = default_of(attribute)
    return filled


def default_of(attribute: Attribute) -> Value:
    """Return the default of an attribute. Parts that are computed and have no default are unknown."""
    if attribute.nested is None or attribute.default is None:
        return attribute.default
    return {name: _start_value(part) for name, part in attribute.nested.items()}


def _start_value(attribute: Attribute) -> Value:
    if attribute.has_default:
        return default_of(attribute)
    return UNKNOWN if attribute.computed else None


def _with_defaults(attributes: Mapping[str, Attribute], proposed: Object, config: Mapping[str, Value] | None) -> Object:
    """Return the proposed values, with defaults for what `config` does not set. None means that it sets nothing."""
    result: Object = {}
    for name, attribute in attributes.items():
        given = None if config is None else config.get(name)
        value = proposed.get(name)
        if given is None and attribute.has_default:
            # Computed parts of an object keep their value; the other parts get their defaults.
            nested = None if attribute.default is None else attribute.nested
            value = attribute.default if nested is None else _with_defaults(nested, _parts(value, attribute), None)
        elif given is None and not attribute.computed:
            value = None  # the proposal has the prior value if the whole object was removed from the configuration
        elif attribute.nested is not None and isinstance(value, dict):
            value = _with_defaults(attribute.nested, value, given if isinstance(given, dict) else None)
        result[name] = value
    return result


def _parts(value: Value, attribute: Attribute) -> Object:
    return value if isinstance(value, dict) else default_of(attribute)


def _with_unknowns(
    attributes: Mapping[str, Attribute],
    state: Object,
    config: Mapping[str, Any] | None,
    prior: Mapping[str, Any] | None,
) -> Object:
    result: Object = {}
    for name, attribute in attributes.items():
        given = None if config is None else config.get(name)
        before = None if prior is None else prior.get(name)
        value = state.get(name)
        if attribute.nested is not None and isinstance(value, dict):
            value = _with_unknowns(
                attribute.nested,
                value,
                given if isinstance(given, dict) else None,
                before if isinstance(before, dict) else None,
            )
        elif _is_reported(attribute, given):
            value = before if attribute.keep_prior and before is not None else UNKNOWN
        result[name] = value
    return result


def _changes_that_replace(
    attributes: Mapping[str, Attribute], prior: Mapping[str, Any], state: Mapping[str, Any], path: Path
) -> list[Path]:
    found: list[Path] = []
    for name, attribute in attributes.items():
        before, after = prior.get(name), state.get(name)
        if before == after:
            continue
        if attribute.replace:
            found.append((*path, name))
        elif attribute.nested is not None and isinstance(before, dict) and isinstance(after, dict):
            found.extend(_changes_that_replace(attribute.nested, before, after, (*path, name)))
    return found


def is_known(value: Value) -> bool:
    """Return whether a value is neither null nor unknown. Its parts may be unknown."""
    return value is not None and not isinstance(value, Unknown)
