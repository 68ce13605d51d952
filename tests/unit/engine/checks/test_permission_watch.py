"""Missing permissions are found by regular checks, and remembered until a check finds them."""

import asyncio
from collections.abc import Callable, Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from clusterlink_engine.base.errors import NotFoundError, Side
from clusterlink_engine.checks import permission_watch
from clusterlink_engine.checks.finding import Finding, Requirement, Severity
from clusterlink_engine.checks.link_check import Results, results
from clusterlink_engine.checks.permission_watch import PermissionWatch
from clusterlink_engine.checks.permissions import AUTHENTICATION
from clusterlink_engine.model.links import Link, RemoteCluster
from tests.support.waiting import wait_until_async

LINK = Link(name="a", link_id="1", producer_id=1, remote=RemoteCluster(bootstrap_servers=("b:1",)))


def _row(name: str, severity: Severity) -> Finding:
    command = "kafka-acls.sh" if severity is Severity.ERROR else ""
    return Requirement(name, Side.REMOTE, "mirroring").found("PERMISSION", severity, command=command)


def _watch(check: Callable[[], Sequence[Finding]]) -> tuple[PermissionWatch, dict[str, Link]]:
    async def response(*_: object) -> Results:
        return results(check())

    stored = {"a": LINK}
    link_check: Any = SimpleNamespace(check=response)
    view: Any = SimpleNamespace(links=stored, link=stored.__getitem__)
    return PermissionWatch(link_check, view), stored


def test_a_check_without_a_result_does_not_change_what_is_known() -> None:
    found = [
        [_row("READ", Severity.ERROR), _row("ALTER", Severity.OK)],
        [_row("READ", Severity.UNKNOWN), _row("ALTER", Severity.ERROR)],
        [_row("READ", Severity.OK), _row("ALTER", Severity.UNKNOWN)],
        [_row("READ", Severity.OK), _row("ALTER", Severity.OK)],
    ]
    watch, _ = _watch(lambda: found.pop(0))

    async def missing() -> list[str]:
        await watch.check("a", (), 1.0)
        return [row.name for row in watch.missing("a")]

    async def run() -> list[list[str]]:
        return [await missing() for _ in range(4)]

    assert asyncio.run(run()) == [["READ"], ["READ", "ALTER"], ["ALTER"], []]


def test_a_refused_login_is_remembered_but_other_connection_problems_are_not() -> None:
    rows = [_row(name, Severity.ERROR)._replace(command="") for name in ("bootstrap servers", AUTHENTICATION)]
    watch, _ = _watch(lambda: rows)
    asyncio.run(watch.check("a", (), 1.0))
    assert [row.name for row in watch.missing("a")] == [AUTHENTICATION]


def test_a_permission_that_is_never_granted_is_checked_less_often(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each check reads all consumer groups of the source."""
    monkeypatch.setattr(permission_watch, "_now", lambda: 0.0)
    found = [*[[_row("READ", Severity.ERROR)]] * 6, [_row("ALTER", Severity.ERROR)], [_row("ALTER", Severity.OK)]]
    watch, _ = _watch(lambda: found.pop(0))

    async def run() -> list[float]:
        times = []
        while found:
            await watch.check("a", (), 1.0)
            times.append(watch._results["a"].next_at)
        return times

    assert asyncio.run(run()) == [60, 120, 240, 480, 600, 600, 60, 600]


def test_topics_that_are_not_mirrored_yet_are_no_problem() -> None:
    watch, _ = _watch(lambda: [_row("READ", Severity.ERROR)])
    asyncio.run(watch.check("a", ["new"], 1.0))
    assert not watch.missing("a")


@pytest.mark.parametrize("error", [NotFoundError("The link was deleted."), ValueError("unexpected data")])
def test_regular_checks_go_on_after_an_error(monkeypatch: pytest.MonkeyPatch, error: Exception) -> None:
    for name in ("_FIRST_SECONDS", "_INTERVAL_SECONDS", "_MISSING_SECONDS", "_LOOK_SECONDS"):
        monkeypatch.setattr(permission_watch, name, 0.0)
    responses: list[Exception | list[Finding]] = [error, [_row("READ", Severity.ERROR)]]

    def check() -> Sequence[Finding]:
        response = responses.pop(0) if len(responses) > 1 else responses[0]
        if isinstance(response, Exception):
            raise response
        return response

    watch, stored = _watch(check)

    async def is_missing() -> bool:
        return bool(watch.missing("a"))

    async def is_forgotten() -> bool:
        return not watch.missing("a")

    async def run() -> None:
        running = asyncio.create_task(watch.run())
        await wait_until_async(is_missing, "the second check")
        del stored["a"]
        await wait_until_async(is_forgotten, "the link to be forgotten")
        running.cancel()

    asyncio.run(run())
