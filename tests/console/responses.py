"""The console with fixed responses, for situations that take long to produce with brokers."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Any

from google.protobuf.message import Message

from clusterlink_proto import v1
from tests.support.web import FakeProcess, serving

LINK = v1.LinkSummary(name="dr", state=v1.LINK_STATE_ACTIVE, shown_state="ACTIVE", mirror_topics={"ACTIVE": 1})


def status_of(links: Sequence[v1.LinkSummary], problems: Sequence[v1.Problem] = (), name: str = "") -> v1.Status:
    """Return the status of an engine whose cluster has this name."""
    engine = v1.Engine(
        version="1", local_cluster_id="local", local_cluster_name=name, local_bootstrap_servers=["kafka.example:9092"]
    )
    return v1.Status(engine=engine, problems=problems, problem_count=len(problems), links=links, role="admin")


@asynccontextmanager
async def showing(api: Mapping[str, Any] | None = None, /, **responses: Message) -> AsyncIterator[FakeProcess]:
    """Provide a web server with these responses by method. It has no history, events or groups."""
    async with serving(**api or {}) as web:
        web.responses = {
            "GetHistory": v1.History(),
            "ListEvents": v1.ListEventsResponse(),
            "ListConsumerGroups": v1.ListConsumerGroupsResponse(),
            **responses,
        }
        yield web
