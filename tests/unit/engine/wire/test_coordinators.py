"""Requests for many keys are repeated only where a coordinator loads, has moved or is unreachable."""

from collections.abc import Collection
from typing import Any
from unittest.mock import AsyncMock

import pytest

from clusterlink_engine.admin import coordinators
from clusterlink_engine.admin.coordinators import KeyedResults, at_coordinators, for_each
from clusterlink_engine.admin.group_membership import GROUP
from clusterlink_engine.base.errors import BrokerRefusedError, ClusterUnavailableError, KafkaError, Side
from clusterlink_engine.wire.error_codes import Code, broker_error


async def _run(
    monkeypatch: pytest.MonkeyPatch, fault: KafkaError, asked: list[tuple[int, str]]
) -> KeyedResults[str, int]:
    """Ask for two groups. Broker 2 fails, and its group then moves to broker 3."""

    async def find(_: Any, keys: Collection[str], __: int) -> tuple[dict[str, int], dict[str, int]]:
        return {key: 1 if key == "a" else 3 if asked else 2 for key in keys}, {}

    async def ask(node: int, key: str) -> int:
        asked.append((node, key))
        if node == 2:
            raise fault
        return node

    monkeypatch.setattr(coordinators, "find_coordinators", find)
    return await at_coordinators(AsyncMock(side=Side.LOCAL), GROUP, ["a", "b"], for_each(ask), "Reading the group")


@pytest.mark.parametrize(
    "code",
    [
        Code.NOT_COORDINATOR,
        Code.COORDINATOR_LOAD_IN_PROGRESS,
        Code.COORDINATOR_NOT_AVAILABLE,
        Code.CONCURRENT_TRANSACTIONS,
        Code.UNSTABLE_OFFSET_COMMIT,
        None,
    ],
)
async def test_a_passing_fault_is_retried_at_the_new_coordinator(
    monkeypatch: pytest.MonkeyPatch, code: int | None
) -> None:
    asked: list[tuple[int, str]] = []
    fault = broker_error(code, "It", Side.LOCAL) if code else ClusterUnavailableError("Down.", side=Side.LOCAL)
    assert (await _run(monkeypatch, fault, asked)).complete() == {"a": 1, "b": 3}
    assert sorted(asked) == [(1, "a"), (2, "b"), (3, "b")]


@pytest.mark.parametrize(("code", "timeout"), [(Code.GROUP_AUTHORIZATION_FAILED, 20.0), (Code.NOT_COORDINATOR, 0.0)])
async def test_a_lasting_fault_names_its_key_and_spares_the_others(
    monkeypatch: pytest.MonkeyPatch, code: Code, timeout: float
) -> None:
    monkeypatch.setattr(coordinators, "_TIMEOUT_SECONDS", timeout)
    outcome = await _run(monkeypatch, broker_error(code, "It", Side.LOCAL), [])
    assert outcome.results == {"a": 1}
    with pytest.raises(BrokerRefusedError, match=f'Reading the group "b" .*{code.name}'):
        outcome.complete()
