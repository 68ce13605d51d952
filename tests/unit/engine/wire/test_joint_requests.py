"""Calls of many tasks share requests, and each one gets its own response."""

import asyncio
from collections.abc import Mapping

import pytest

from clusterlink_engine.admin.joint_requests import JointRequests
from clusterlink_engine.base.errors import ClusterlinkError, NotFoundError
from tests.support.waiting import let_others_run


async def test_what_is_asked_during_a_request_is_in_the_next_one() -> None:
    sent: list[list[str]] = []
    may_response = asyncio.Event()

    async def send(items: Mapping[str, int]) -> dict[str, int | ClusterlinkError]:
        sent.append(list(items))
        await may_response.wait()
        return {name: NotFoundError("no") if name == "missing" else item + 1 for name, item in items.items()}

    requests = JointRequests(send)
    first = asyncio.create_task(requests.ask("a", 1))
    await let_others_run()
    names = ["b", "missing", "c", "c"]
    others = [asyncio.create_task(requests.ask(name, number)) for number, name in enumerate(names)]
    cancelled = asyncio.create_task(requests.ask("d", 9))
    await let_others_run()
    cancelled.cancel()
    await asyncio.sleep(0)
    may_response.set()
    results = await asyncio.gather(first, *others, return_exceptions=True)
    assert isinstance(results.pop(2), NotFoundError)
    assert results == [2, 1, 3, 4]
    assert sent == [["a"], ["b", "missing", "c"], ["c"]], "a request names each topic once"


async def test_a_value_that_is_changed_back_is_sent_last() -> None:
    sent: list[int] = []

    async def send(items: Mapping[str, int]) -> dict[str, int | ClusterlinkError]:
        sent.extend(items.values())
        return dict(items)

    requests = JointRequests(send)
    assert await asyncio.gather(*(requests.ask("a", value) for value in (1, 1, 2, 1, 1))) == [1, 1, 2, 1, 1]
    assert sent == [1, 2, 1]


async def test_all_callers_learn_that_a_request_failed_and_later_ones_are_sent() -> None:
    responses = [OSError("gone")]

    async def send(items: Mapping[str, None]) -> dict[str, str | ClusterlinkError]:
        if responses:
            raise responses.pop()
        return dict.fromkeys(items, "yes")

    requests = JointRequests(send)
    failed = await asyncio.gather(requests.ask("a", None), requests.ask("b", None), return_exceptions=True)
    assert [type(error) for error in failed] == [OSError, OSError]
    assert await requests.ask("a", None) == "yes"
    with pytest.raises(KeyError):
        await JointRequests[None, str](lambda _: asyncio.sleep(0, {})).ask("a", None)


async def test_a_request_without_callers_is_cancelled() -> None:
    """A leader that is replaced while it cannot reach the cluster must not change topics later."""
    sent: list[list[str]] = []
    may_connect = asyncio.Event()

    async def send(items: Mapping[str, str]) -> dict[str, str | ClusterlinkError]:
        await may_connect.wait()
        sent.append(list(items))
        return dict(items)

    requests = JointRequests(send)
    first = asyncio.create_task(requests.ask("a", "settings"))
    await let_others_run()
    first.cancel()
    second, third = (asyncio.create_task(requests.ask(name, "more")) for name in ("a", "b"))
    await let_others_run()
    second.cancel()
    await let_others_run()
    may_connect.set()
    assert await third == "more"
    assert sent == [["a", "b"]]


async def test_callers_that_ask_for_the_same_share_one_response() -> None:
    """A thousand new mirror topics ask for the settings of the same topic."""
    sent: list[Mapping[str, int]] = []

    async def send(items: Mapping[str, int]) -> dict[str, int | ClusterlinkError]:
        sent.append(items)
        await asyncio.sleep(0)
        return {name: NotFoundError("no") if name == "missing" else item for name, item in items.items()}

    requests = JointRequests(send)
    asked = [("a", 1)] * 1000 + [("missing", 1)] * 2 + [("a", 2)]
    results = await asyncio.gather(*(requests.ask(*each) for each in asked), return_exceptions=True)
    assert sent == [{"a": 1, "missing": 1}, {"a": 2}]
    assert results[:1000] == [1] * 1000
    first, second = results[1000:1002]
    assert isinstance(first, NotFoundError)
    assert isinstance(second, NotFoundError)
    assert first is not second, "each caller adds its own traceback"
    assert results[1002] == 2
