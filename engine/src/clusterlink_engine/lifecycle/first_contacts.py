"""Make the first contact of the links whose remote clusters could not be asked when they were stored."""

import asyncio
import logging

from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import (
    AuthenticationFailedError,
    ClusterUnavailableError,
    FailedPreconditionError,
    KafkaError,
    Side,
    StateUnavailableError,
)
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.lifecycle.commands.remote_contact import RemoteContact
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.model.links import Link

log = logging.getLogger(__name__)

_LOOK_SECONDS = 0.2

_LONGEST_PAUSE_SECONDS = 2.0

# A link with a wrong password must not try it too often.
_LOGIN_PAUSE_SECONDS = 15.0


class FirstContacts:
    """Links that wait for their connectors. Until its first contact, nothing else of a link uses the remote cluster."""

    def __init__(self, context: LeaderContext, contact: RemoteContact, tasks: Tasks) -> None:
        self._state = context.state
        self._local_worker = context.local_worker
        self._contact = contact
        self._tasks = tasks

    async def run(self) -> None:
        """Start a task for each waiting link, and another one if the link changes. Run until cancelled."""
        started: dict[str, Link] = {}
        while True:
            links = self._state.links
            waiting = {name: link for name, link in links.items() if not (link.has_made_contact or link.paused)}
            for name, link in waiting.items():
                if started.get(name) is not link:
                    self._tasks.start(f"first contact of link {name}", self._keep_trying(link))
            started = waiting
            await asyncio.sleep(_LOOK_SECONDS)

    async def _keep_trying(self, link: Link) -> None:
        delays = Delays(_LOOK_SECONDS, _LONGEST_PAUSE_SECONDS)
        while self._is_current(link):
            try:
                await self._make(link)
            except FailedPreconditionError as error:
                self._report(link, _as_error_of_cluster(error))
                if isinstance(error.__cause__, AuthenticationFailedError):
                    await asyncio.sleep(_LOGIN_PAUSE_SECONDS)
            except KafkaError as error:
                self._report(link, error)
            except StateUnavailableError as error:
                log.info("the first contact of link %s is not stored yet: %s", link.name, error)
            await delays.wait()

    async def _make(self, link: Link) -> None:
        contacted, others = await self._contact.first_contact(link)
        async with self._state.locked("link", link.name):
            if self._is_current(link):
                await self._state.write(contacted, *others)
                log.info("link %s has reached the cluster %s", link.name, contacted.remote.cluster_id)

    def _is_current(self, link: Link) -> bool:
        return self._state.links.get(link.name) is link

    def _report(self, link: Link, error: KafkaError) -> None:
        runtime = self._local_worker.find(link.name)
        if runtime is not None and self._is_current(link):
            runtime.refuse(error)


def _as_error_of_cluster(refusal: FailedPreconditionError) -> KafkaError:
    """Return the error from which the state of a link follows."""
    if isinstance(refusal.__cause__, KafkaError):
        return refusal.__cause__
    return ClusterUnavailableError(str(refusal), side=Side.REMOTE)
