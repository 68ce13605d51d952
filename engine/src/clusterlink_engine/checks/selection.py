"""Which command runs which rules: all that judge the kinds of facts that it gathers. Pure."""

import pkgutil
from collections.abc import Mapping
from importlib import import_module
from typing import Any, get_args

from clusterlink_engine.checks import rules
from clusterlink_engine.checks.facts import status
from clusterlink_engine.checks.facts.link.observed import LinkFact
from clusterlink_engine.checks.finding import Finding
from clusterlink_engine.checks.rule import Rule

RULES: tuple[Rule[Any], ...] = tuple(
    value
    for module in pkgutil.iter_modules(rules.__path__, f"{rules.__name__}.")
    for value in vars(import_module(module.name)).values()
    if isinstance(value, Rule) and value.judge.__module__ == module.name
)

# `status` judges thousands of mirror topics every second.
_BY_KIND = {kind: [rule for rule in RULES if rule.kind is kind] for kind in {rule.kind for rule in RULES}}

GATHERED: Mapping[str, tuple[type, ...]] = {
    "link check": get_args(LinkFact),
    "status": (status.EngineStatus, status.LinkStatus, status.TopicStatus, status.RouteNow),
    "mirror describe": (status.TopicStatus,),
    "route describe": (status.RouteNow,),
}
"""Kinds of facts by the command that gathers them."""


def judge(*facts: object) -> list[Finding]:
    """Return the findings of all rules for these facts."""
    return [finding for known in facts for rule in _BY_KIND.get(type(known), ()) for finding in rule.judge(known)]
