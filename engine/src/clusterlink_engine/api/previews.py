"""Convert the findings of previews to messages. The command line, the console and the provider only display them."""

from collections.abc import Collection

from clusterlink_engine.aio import now_ms
from clusterlink_engine.api.lag_messages import missing_records_of
from clusterlink_engine.checks.facts.preview import (
    Applications,
    CutoverRequest,
    Links,
    LiveSource,
    Removal,
    RoutedFailover,
)
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.selection import judge
from clusterlink_engine.lifecycle.commands.bulk_changes import Action, Change
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.model.failovers import is_abandoning
from clusterlink_engine.model.mirrors import MirrorTopic, Stop, TopicDisposal
from clusterlink_engine.state.view import View
from clusterlink_proto import v1


def consequences(facts: object) -> list[v1.Consequence]:
    """Return what a command would cause, the most severe first."""
    return sorted(map(_consequence, judge(facts)), key=lambda consequence: not consequence.severe)


def add_texts(response: v1.ChangeMirrorTopicsResponse, change: Change, links: Links) -> None:
    """Add the sentences to a preview that has its results and groups."""
    possible = [
        result.mirror_topic for result in response.results if not result.reason and result.mirror_topic.link in links
    ]
    changed = [mirror for mirror in possible if not mirror.note]
    if change.action is Action.DELETE:
        destroyed = [
            mirror for mirror in changed if change.disposal is not TopicDisposal.KEEP_TOPIC or mirror.incomplete
        ]
        response.consequences.extend(consequences(Removal(changed, destroyed, links)))
    if change.action not in Stop.__members__:
        return
    if changed:
        response.consequences.extend(consequences(CutoverRequest(change.action, changed, links)))
    if live := [mirror for mirror in possible if mirror.state != v1.MIRROR_TOPIC_STATE_STOPPED]:
        facts = Applications(change, live, response.groups, response.groups_error, now_ms())
        response.applications.extend(map(_consequence, judge(facts)))
        response.lag_text = missing_records_of(mirror.lag for mirror in live)


async def source_text(lags: Lags, mirrors: Collection[MirrorTopic]) -> str:
    """Return what the preview of a failover says first. Empty unless a source has responded to `Lags.ask_sources`."""
    rate = await lags.write_rate(mirrors)
    return "" if rate is None else " ".join(finding.text for finding in judge(LiveSource(rate)))


def add_routes(response: v1.ChangeMirrorTopicsResponse, state: View) -> None:
    """Add what the failover of a preview does to routes."""
    changed = {result.name for result in response.results if not result.reason and not result.mirror_topic.note}
    for _, route in sorted(state.routes.items()):
        mirrors = route.mirrors_among(state.mirrors.values())
        names = [
            mirror.name for mirror in mirrors if mirror.name in changed and is_abandoning(route, mirror, state.mirrors)
        ]
        remaining = sorted({mirror.name for mirror in mirrors}.difference(names, route.abandoned_topics))
        response.consequences.extend(consequences(RoutedFailover(route.name, names, remaining)) if names else ())


def _consequence(finding: Finding) -> v1.Consequence:
    return v1.Consequence(code=finding.code, text=finding.text, severe=finding.severity is Severity.ERROR)
