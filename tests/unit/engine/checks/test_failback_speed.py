"""Readiness says which topics commit too often for a failback to a distant cluster."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.checks.facts import survey
from clusterlink_engine.checks.facts.copy import source
from clusterlink_engine.checks.facts.move import Commits
from clusterlink_engine.checks.finding import Severity
from clusterlink_engine.model.copy_cost import Density
from clusterlink_engine.model.links import Direction
from tests.unit.engine.checks.moves import LINK, readiness, topic

_FAR = Commits(0.060, {"orders": 10.0, "payments": 50.0, "slow": 8.0, "not-asked": 99.0})


def test_the_warning_names_the_topics_the_figures_and_the_page():
    found = readiness(commits=_FAR, topics=[*map(topic, ("orders", "payments", "slow", "idle"))])["FAILBACK_SPEED"]
    assert (found.severity, found.subject) == (Severity.WARNING, ("payments", "orders"))
    for part in ("payments (50.0), orders (10.0).", "60 ms", "can copy 8.3.", "docs/operations/deploy.md"):
        assert part in found.text


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"commits": Commits(0.002, {"orders": 5000.0})},
        {"commits": Commits(0.040, {"orders": 10.0})},
        {"commits": _FAR, "topics": [topic(direction=Direction.LOCAL_TO_REMOTE)]},
        {"commits": _FAR, "link": LINK.model_copy(update={"topic_prefix": "dr."})},
    ],
)
def test_nothing_is_said_without_a_reason(changes):
    assert "FAILBACK_SPEED" not in readiness(**changes)


def test_a_process_at_the_remote_site_ends_the_warning():
    assert readiness(commits=_FAR, has_remote_site=True)["FAILBACK_SPEED"].severity is Severity.OK


@pytest.mark.parametrize(("round_trip", "samples"), [(0.001, 0), (0.060, 128)])
async def test_thousands_of_topics_cost_few_samples_and_none_if_nearby(monkeypatch, round_trip, samples):
    """Topic n has got n offsets a second for five minutes, and every other offset is a marker."""
    info = {f"t{n}": SimpleNamespace(partitions={0: SimpleNamespace(leader=1)}, number=n) for n in range(5000)}

    async def read_offsets(self, _, keys):
        for name, index in keys:
            self._partitions[name] = [source._Partition(info[name], index, 0, 0, 0, info[name].number * 300)]

    async def read_samples(self, wanted):
        for partition, _, found in wanted:
            found[f"t{partition.topic.number}"] = source._Sample(Density(100, 0.5, 0.5, 0.5), self._at - 300_000)

    remote = Mock(spec=["topics", "close"], topics=AsyncMock(return_value=info))
    monkeypatch.setattr(survey, "open_remote", lambda *_: remote)
    monkeypatch.setattr(survey, "may_write_markers", AsyncMock(return_value=False))
    monkeypatch.setattr(survey, "ping", AsyncMock(return_value=(round_trip, 1)))
    monkeypatch.setattr(source.SourceFacts, "_read_offsets", read_offsets)
    monkeypatch.setattr(source.SourceFacts, "_read_samples", read_samples)
    found = await survey._commits(LINK, info.keys())
    assert found == Commits(round_trip, {f"t{n}": n / 2 for n in range(5000 - samples, 5000)})
    remote.close.assert_called_once()
