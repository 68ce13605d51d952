"""Find the links whose remote cluster is the local one. Only a link with a prefix can be such a link."""

import asyncio
from collections.abc import Iterator
from contextlib import closing, suppress

from clusterlink_engine.admin.cluster_identity import is_local_cluster
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.checks.facts.status import Sides
from clusterlink_engine.checks.problems import Problem
from clusterlink_engine.checks.selection import judge
from clusterlink_engine.model.links import Link
from clusterlink_engine.runtime.link import open_remote
from clusterlink_engine.state.view import View
from clusterlink_engine.wire.cluster import Cluster

_LOOK_SECONDS = 5.0


class OneClusterWatch:
    """Source of the facts about the sides of links, for `status`, readiness and the plan."""

    def __init__(self, view: View, local: Cluster, state_topic: str) -> None:
        self._view = view
        self._local = local
        self._state_topic = state_topic
        self._is_local: dict[tuple[str, ...], bool] = {}  # By bootstrap servers.

    def facts(self, link: Link) -> Sides:
        """Return what is known of a link."""
        return Sides(link, self._may_be_local(link) and self._is_local.get(link.remote.bootstrap_servers, False))

    async def look(self, link: Link) -> Sides:
        """Compare the clusters of a link, unless that was done. Equal cluster ids do not prove that they are one."""
        servers = link.remote.bootstrap_servers
        if self._may_be_local(link) and servers not in self._is_local:
            with closing(open_remote(link.remote, link.config, _LOOK_SECONDS)) as remote, suppress(KafkaError):
                is_local = await is_local_cluster(self._local, remote, self._state_topic)
                if is_local is not None:
                    self._is_local[servers] = is_local
        return self.facts(link)

    def problems(self) -> Iterator[Problem]:
        """Yield a problem for each such link."""
        for name, link in self._view.links.items():
            facts = self.facts(link)
            yield from (Problem(finding, facts, "link", name, name) for finding in judge(facts))

    async def run(self) -> None:
        """Look at all links, again and again."""
        while True:
            await asyncio.gather(*map(self.look, self._view.links.values()))
            await asyncio.sleep(_LOOK_SECONDS)

    def _may_be_local(self, link: Link) -> bool:
        return bool(link.topic_prefix) and link.remote.cluster_id == self._local.cluster_id
