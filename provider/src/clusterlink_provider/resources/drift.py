"""Changes from outside that an apply must not undo, such as those of an operator during a disaster recovery.

A plan sees only the object and the configuration, so it cannot tell which of them has changed. A refresh can tell: it
stores the earlier value of each changed attribute in the private state, where it stays until the next update. If the
configuration still asks for that value, and the resource protects the attribute, the plan fails. If operators own
failover and failback, it keeps the current value instead.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from clusterlink_provider.framework import cty, hcl, planning
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ApplyContext, PlanContext, StateContext
from clusterlink_provider.framework.schema import Attribute, Schema
from clusterlink_provider.resources import operators
from clusterlink_provider.resources.session import Session

# Keys in the private data. Their values have the texts of values, by the paths of attributes.
_EARLIER: Final = "before_drift"
_EXPECTED: Final = "expected"
# Key in the private data. Its value has the paths that the plan leaves to operators.
_KEPT: Final = "kept"


def record(context: StateContext[Session], schema: Schema, before: Object) -> None:
    """Store the changes that a refresh has found since the state `before`, and forget those that were taken back."""
    after, private = context.state, context.private
    # The state of an import has only names. All resources have attributes with a default.
    if after is None or planning.fill_defaults(schema, before) != before:
        return
    changes = {path: _text(schema, before, path) for path in _changed(schema.attributes, before, after)}
    expected = private.get(_EXPECTED, {})
    earlier = {
        path: text
        for path, text in (changes | private.pop(_EARLIER, {})).items()
        if _text(schema, after, path) not in (text, expected.get(path))
    }
    if earlier:
        private[_EARLIER] = earlier


def paths(private: dict[str, Any]) -> list[str]:
    """Return the attributes that were changed from outside since the last update."""
    return list(private.get(_EARLIER, ()))


def earlier_number(private: dict[str, Any], path: str) -> int | None:
    """Return the number that an attribute had before it was changed from outside."""
    text = private.get(_EARLIER, {}).get(path, "")
    return int(text) if text.lstrip("-").isdigit() else None


def expect(private: dict[str, Any], name: str, value: Value) -> None:
    """Store a change that an apply starts. It is no drift, even if the engine completes it after the apply."""
    private[_EXPECTED] = {name: hcl.expression(value)}


def clear(private: dict[str, Any]) -> None:
    """Forget the changes that the applied configuration does not undo. Those that the plan has left to operators stay."""
    earlier = private.pop(_EARLIER, {})
    if kept := {path: earlier[path] for path in private.pop(_KEPT, ()) if path in earlier}:
        private[_EARLIER] = kept
    private.pop(_EXPECTED, None)


def hide_later_changes(context: ApplyContext[Session], schema: Schema) -> None:
    """Keep the planned values that an update did not change, so that the next refresh records what has happened since."""
    prior, planned = context.prior, context.planned
    if prior is not None and context.state is not None:
        names = (name for name, attribute in schema.attributes.items() if attribute.optional or attribute.required)
        context.state |= {name: prior[name] for name in names if prior[name] == planned[name]}


def keep(context: PlanContext[Session], schema: Schema, link: str, is_theirs: Callable[[str], bool]) -> None:
    """Plan no change of what operators have changed, if they own failover and failback.

    Args:
        context: A planned create, update or destroy.
        schema: Schema of the resource.
        link: Name of the link to which the object belongs.
        is_theirs: Returns whether the attribute at a path is part of a failover or failback now.
    """
    prior, planned, config = context.prior, context.planned, context.config
    context.private.pop(_KEPT, None)
    if prior is None or planned is None or context.replace or not operators.are_in_charge(context.session):
        return
    kept = [
        path
        for path, text in context.private.get(_EARLIER, {}).items()
        if _text(schema, planned, path) == text and _may_keep(schema, prior, config, path) and is_theirs(path)
    ]
    if not kept:
        return
    context.private[_KEPT] = kept
    context.planned = planning.with_prior_values(schema, prior, planned, config, (tuple(p.split(".")) for p in kept))
    if named := [path for path in kept if _find(schema, config, path)[0] is not None]:
        operators.warn(context, link, [f"{path} = {_text(schema, prior, path)} of {prior['id']}" for path in named])


def _may_keep(schema: Schema, prior: Object, config: Object, path: str) -> bool:
    """Return whether Terraform accepts the prior value of an attribute in a plan."""
    given, attribute = _find(schema, config, path)
    if attribute is None or not cty.is_wholly_known(given):
        return False
    return attribute.computed if given is None else _find(schema, prior, path)[0] is not None


def check(context: PlanContext[Session], schema: Schema, what: str, is_protected: Callable[[str], bool]) -> bool:
    """Report an error if a plan undoes protected changes, and return whether it does not.

    If the configuration has adopted them, plan an update, because only an update can store that. Otherwise a later
    change back to the earlier value would look like an old configuration.

    Args:
        context: A planned create, update or destroy.
        schema: Schema of the resource.
        what: Kind of the object, for the message.
        is_protected: Returns whether a failback or a route needs the current value of the attribute at a path.
    """
    prior, planned = context.prior, context.planned
    if prior is None or planned is None:
        return True
    earlier = {path: text for path, text in context.private.get(_EARLIER, {}).items() if is_protected(path)}
    kept = context.private.get(_KEPT, ())
    earlier = {path: text for path, text in earlier.items() if path not in kept}
    if undone := [path for path, text in earlier.items() if _text(schema, planned, path) == text]:
        lines = hcl.assignments({tuple(path.split(".")): _text(schema, prior, path) for path in undone})
        why = (
            "a shorter retention deletes records"
            if undone == ["retention_ms"]
            else "a failback or a route depends on that"
        )
        advice = (
            "" if undone == ["retention_ms"] or operators.are_in_charge(context.session) else f" {operators.ADVICE}"
        )
        context.diagnostics.error(
            "Apply would undo a change from outside",
            f"A command or an action has changed the {what} {prior['id']}, and {why}. "
            f"Set these values in the resource, keep its other values, and apply:\n\n{lines}\n\nTo undo the change on "
            f"purpose, apply these values first, and then change them back.{advice}",
            tuple(undone[0].split(".")),
        )
        return False
    if planned == prior and any(_is_chosen(schema, context.config, path) for path in earlier):
        # Terraform needs a difference. All computed values of a route would stay, so its generation is made unknown.
        context.planned = planning.reset_computed(schema, prior | {"generation": None}, planned, context.config)
        context.diagnostics.warning(
            "Apply records a change from outside",
            f"The configuration now matches the {what} {prior['id']}. Apply only updates Terraform's state.",
        )
    return True


def _changed(attributes: Mapping[str, Attribute], before: Object, after: Object) -> Iterator[str]:
    """Yield the paths of the attributes that a configuration can set, and that differ."""
    for name, attribute in attributes.items():
        old, new = before.get(name), after.get(name)
        if old == new or attribute.sensitive or not (attribute.optional or attribute.required):
            continue
        if attribute.nested is not None and isinstance(old, dict) and isinstance(new, dict):
            yield from (f"{name}.{inner}" for inner in _changed(attribute.nested, old, new))
        else:
            yield name


def _find(schema: Schema, state: Object, path: str) -> tuple[Value, Attribute | None]:
    """Return the value and the attribute at a path. A newer provider may have stored a path that does not exist."""
    value: Value = state
    attribute, attributes = None, schema.attributes
    for name in path.split("."):
        attribute = attributes.get(name)
        attributes = (attribute and attribute.nested) or {}
        value = value.get(name) if isinstance(value, dict) else value
    return value, attribute


def _text(schema: Schema, state: Object, path: str) -> str:
    value, attribute = _find(schema, state, path)
    return hcl.expression(value, attribute)


def _is_chosen(schema: Schema, config: Object, path: str) -> bool:
    """Return whether the configuration or a default decides about an attribute, so that it does not follow the object."""
    value, attribute = _find(schema, config, path)
    return attribute is not None and (value is not None or attribute.has_default or not attribute.computed)
