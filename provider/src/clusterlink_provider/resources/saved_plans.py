"""An apply does only what its plan has shown. A plan can be saved, and other clients go on meanwhile.

So an update or a destroy first reads its object. If a value on which the plan has relied is not the same any more, it changes
nothing, and keeps the state for the next refresh.
"""

from collections.abc import Iterable

from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ApplyContext
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import some_of


def overwritten(context: ApplyContext[Session], present: Object, paths: Iterable[tuple[str, ...]]) -> list[str]:
    """Return the paths at which a plan replaces a value, and another client has set a third one since."""
    found = []
    for path in paths:
        before, after, now = (_at(state, path) for state in (context.prior, context.planned, present))
        if before != after and now not in (before, after):
            found.append(".".join(path))
    return found


def differing(context: ApplyContext[Session], present: Object, names: Iterable[str]) -> list[str]:
    """Return those of some attributes that were known to the plan, and have another value now."""
    prior = context.prior or {}
    return [name for name in names if prior.get(name) not in (None, present[name])]


def refuse_if(context: ApplyContext[Session], changes: list[str]) -> None:
    """Raise DiagnosticError if something has changed since the plan."""
    if changes:
        prior = context.state = context.prior
        raise DiagnosticError.of(
            "Object was changed after the plan",
            f"Another client has changed {(prior or {})['id']} since the plan: {some_of(changes)}. So apply changed nothing "
            "there. Plan again.",
        )


def _at(value: Value, path: tuple[str, ...]) -> Value:
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return None if value == {} else value  # An empty map and null mean the same to the engine.
