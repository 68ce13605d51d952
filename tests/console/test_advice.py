"""What the console advises for problems of links. No advice leads to a failover that does not help."""

import asyncio

import pytest

from clusterlink_proto import v1
from tests.support.browser import Browser
from tests.support.web import serving


@pytest.mark.slow
@pytest.mark.parametrize(
    ("severity", "state", "title"),
    [
        (v1.SEVERITY_SILENT, "SILENT", "The source of dr does not respond"),
        (v1.SEVERITY_SILENT, "PARTLY_SILENT", "Some partitions of the source of dr cannot be read"),
        (v1.SEVERITY_DOUBTFUL, "UNAVAILABLE", "The cluster with the mirrors of dr does not respond"),
        (v1.SEVERITY_STOPPED, "UNAVAILABLE", "The link dr has failed"),
    ],
)
async def test_only_a_silent_source_is_a_reason_to_fail_over(
    browser: Browser, severity: v1.Severity.ValueType, state: str, title: str
) -> None:
    problem = v1.Problem(severity=severity, kind="link", name="dr", link="dr", state=state, reason="The reason.")
    link = v1.LinkSummary(name="dr", state=v1.LINK_STATE_ACTIVE, mirror_topics={"ACTIVE": 1})
    async with serving() as web:
        web.responses = {
            "GetStatus": v1.Status(
                engine=v1.Engine(version="1"), problems=[problem], problem_count=1, links=[link], role="admin"
            ),
            "GetHistory": v1.History(),
            "ListEvents": v1.ListEventsResponse(),
        }
        await asyncio.to_thread(browser.open, web.server.address)
        await asyncio.to_thread(browser.wait_for, title)
        assert await asyncio.to_thread(browser.offers, "Check the link")
        assert await asyncio.to_thread(browser.offers, "Fail over all …") is (state == "SILENT")
