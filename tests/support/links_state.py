"""The state of an engine in memory only, as far as links need it."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from clusterlink_engine.model.links import Link


class LinksState:
    """Links by name, and nothing else."""

    def __init__(self, *links: Link, can_encrypt: bool = True) -> None:
        self.links = {link.name: link for link in links}
        self.mirrors: dict[str, Any] = {}
        self.routes: dict[str, Any] = {}
        self.can_encrypt = can_encrypt

    def link(self, name: str) -> Link:
        return self.links[name]

    @asynccontextmanager
    async def locked(self, *_: str, **__: bool) -> AsyncIterator[None]:
        yield

    def mirrors_of(self, _: str) -> list[Any]:
        return []
