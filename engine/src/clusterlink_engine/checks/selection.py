"""Which command runs which rules: all that judge the kinds of facts that it gathers. Pure."""

import pkgutil
from collections.abc import Iterable, Mapping
from importlib import import_module
from typing import Any, get_args

from clusterlink_engine.base.printable import counted
from clusterlink_engine.checks import rules
from clusterlink_engine.checks.facts import preview, status
from clusterlink_engine.checks.facts.certificates import Certificates
from clusterlink_engine.checks.facts.drill import DrillBecomesReal
from clusterlink_engine.checks.facts.link.observed import LinkFact
from clusterlink_engine.checks.facts.move import Coverage, Cutover, Failover, Principals
from clusterlink_engine.checks.facts.route import Compatibility, GatewayClients, RouteClients, RouteContact, RouteSetup
from clusterlink_engine.checks.finding import Finding, Severity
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
    "link create": (preview.SelectedTopics, preview.ChosenFeatures, status.Sides),
    "link update": (preview.SelectedTopics, preview.ChosenFeatures, preview.LinkChange, status.Sides),
    "status": (
        status.EngineStatus,
        status.LinkStatus,
        status.TopicStatus,
        status.RouteNow,
        status.LinkAccount,
        status.Sides,
        Certificates,
    ),
    "mirror describe": (status.TopicStatus,),
    "mirror update": (preview.Retention,),
    "mirror rebuild": (preview.Rebuild,),
    "mirror delete": (preview.RemovalRequest, preview.SetsLeft),
    "link delete": (preview.RemovalRequest, preview.SetsLeft),
    "route describe": (status.RouteNow,),
    "link readiness": (Failover, Cutover, Coverage, Principals, Certificates, status.Sides),
    "mirror failover": (
        Failover,
        Cutover,
        Coverage,
        Principals,
        preview.CutoverRequest,
        preview.Applications,
        preview.RoutedFailover,
        preview.LiveSource,
        DrillBecomesReal,
    ),
    "mirror promote": (Cutover, Coverage, Principals, preview.CutoverRequest, preview.Applications),
    "mirror create": (preview.UnseenRegistry,),
    "mirror reverse-and-start": (
        Cutover,
        Coverage,
        Principals,
        preview.CutoverRequest,
        preview.Applications,
        preview.UnseenRegistry,
    ),
    "switchover": (RouteContact, RouteSetup, GatewayClients, Compatibility, RouteClients, Coverage, Principals),
}
"""Kinds of facts by the command that gathers them."""

SWITCHOVER_CODES = {"USERS": "USER_MISSING", "ACLS": "ACLS_MISSING", "QUOTAS": "QUOTAS_MISSING"}
"""Codes that a switchover shows for those of other commands. If such a finding is UNKNOWN, it shows NOT_COMPARED."""

NOT_COMPARED = "ACCESS_NOT_COMPARED"

ACCEPTABLE = frozenset({"ACLS_MISSING", "TOPICS_STAY_BEHIND", "GROUP_OFFSETS"})
"""Errors about which a switchover only asks, because the user may know that no client of the route is concerned."""

_MAX_OF_A_CODE = 20


def judge(*facts: object) -> list[Finding]:
    """Return the findings of all rules for these facts."""
    return [finding for known in facts for rule in _BY_KIND.get(type(known), ()) for finding in rule.judge(known)]


def refuses(finding: Finding) -> bool:
    """Return whether a finding of a switchover prevents it. Otherwise the user is asked."""
    return finding.severity is Severity.ERROR and finding.code not in ACCEPTABLE


def for_switchover(findings: Iterable[Finding]) -> list[Finding]:
    """Return what is in the way of a switchover, with the refusals first, and with a limited number of each code."""
    by_kind: dict[tuple[bool, str], dict[str, Finding]] = {}
    for found in findings:
        is_unknown = found.severity is Severity.UNKNOWN and found.code in SWITCHOVER_CODES
        shown = found._replace(code=NOT_COMPARED if is_unknown else SWITCHOVER_CODES.get(found.code, found.code))
        if shown.severity is not Severity.OK:
            by_kind.setdefault((refuses(shown), shown.code), {})[shown.text] = shown
    result: list[Finding] = []
    for _, by_text in sorted(by_kind.items(), key=lambda item: not item[0][0]):
        some = list(by_text.values())
        result += some[:_MAX_OF_A_CODE]
        if more := some[_MAX_OF_A_CODE:]:
            result.append(more[0]._replace(text=f"The check has {counted(len(more), 'more finding')} of this kind."))
    return result
