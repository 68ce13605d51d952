"""Find clusters that work although none of their bootstrap servers responds. A new process could not reach them."""

import asyncio
from contextlib import suppress

from clusterlink_engine.admin.connectivity import reach_all
from clusterlink_engine.base.address import format_address, parse_address
from clusterlink_engine.base.errors import AuthenticationFailedError, KafkaError
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.wire.cluster import Cluster

_LOOK_SECONDS, _RESPONSE_SECONDS = 5.0, 10.0

# Each attempt is a login. So while the brokers stay the same, working addresses are tried only at every so many looks.
_LOOKS = 12


class Bootstraps:
    """Watch of the bootstrap servers of the local cluster, and of all links."""

    def __init__(self, context: LeaderContext, local: Cluster) -> None:
        self._view, self._local_worker, self._local = context.state, context.local_worker, local
        self._errors: dict[Cluster, str] = {}
        self._brokers: dict[Cluster, object] = {}

    def error(self, cluster: Cluster | None = None) -> str:
        """Return why a new process could not reach a remote cluster, or the local one. Empty if it could."""
        return self._errors.get(cluster or self._local, "")

    async def run(self) -> None:
        """Try the addresses again and again."""
        while True:
            for look in range(_LOOKS):
                await asyncio.sleep(_LOOK_SECONDS)
                running = (self._local_worker.find(link.name) for link in self._view.links.values() if not link.paused)
                remote = [each.inbound.source.cluster for each in running if each is not None and each.error is None]
                brokers: dict[Cluster, object] = {cluster: cluster.brokers for cluster in (self._local, *remote)}
                due = [
                    each for each in brokers if not look or self.error(each) or brokers[each] != self._brokers.get(each)
                ]
                self._errors = dict(zip(due, await asyncio.gather(*map(_error, due)), strict=True))
                self._brokers = brokers


async def _error(cluster: Cluster) -> str:
    addresses = [parse_address(server) for server in cluster.bootstrap_servers]
    why = f"{cluster.bootstrap_servers[0]} has not responded within {_RESPONSE_SECONDS:g} s."
    with suppress(TimeoutError):
        errors = await asyncio.wait_for(reach_all(cluster, addresses, until_first=True), _RESPONSE_SECONDS)
        if any(error is None or isinstance(error, AuthenticationFailedError) for error in errors.values()):
            return ""
        why = str(errors[addresses[0]])
    try:
        brokers = (await asyncio.wait_for(cluster.metadata([]), _RESPONSE_SECONDS)).brokers
    except (KafkaError, TimeoutError):
        return ""  # The whole cluster is down, which is another problem.
    running = some_of([format_address(*address) for address in brokers.values()], 3)
    return f"No bootstrap server of the {cluster.side} cluster responds. {why} Its brokers are {running}."
