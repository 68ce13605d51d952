"""State topic: a compacted topic with one partition and a single transactional producer.

A process claims the topic when it opens it. `init_transactions` makes Kafka reject all later writes
of an older process, whose producer epoch is lower (KIP-98). The older process follows the topic, so
the claim record tells it to stop. All records are decoded before the claim, so a process never
takes over a state that it cannot read.
"""

import asyncio
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from clusterlink_engine.base.aio import FatalHandler
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.settings import LocalCluster
from clusterlink_engine.settings import State as StateSettings
from clusterlink_engine.state.keyring import load_keyring
from clusterlink_engine.state.records import CLAIM_KEY, Claim, decode
from clusterlink_engine.state.topic_reader import TopicReader, Values, taken_over
from clusterlink_engine.state.topic_writer import TopicWriter

Response = TypeVar("Response")
Records = dict[str, Stored]


class StateTopic:
    """State topic, as opened by this process.

    Attributes:
        former_claim: Last claim before that of this process, available after `open`. None if there was none.

    The Kafka library blocks, so two threads read and write. Results are delivered to the event
    loop.
    """

    def __init__(
        self,
        cluster: LocalCluster,
        settings: StateSettings,
        on_lost: FatalHandler,
        may_claim: Callable[[], bool] = lambda: True,
    ) -> None:
        """Configure the topic. Nothing is contacted before `read` or `open`.

        Args:
            cluster: Cluster that has the topic.
            settings: Name of the topic, which must exist, and the encryption keys. The keys are
                loaded again before each read.
            on_lost: Called on the event loop when another process has claimed the state, or when
                the topic is unreadable.
            may_claim: Returns whether no other process can lead at this moment. Called in the writing
                thread before the producer is replaced, because a new producer fences other processes.

        Raises:
            SettingsError: The encryption keys are invalid.
        """
        self._settings = settings
        self._keyring = load_keyring(settings)
        self._on_lost = on_lost
        self._closing = threading.Event()
        self._reader = TopicReader(cluster, settings.topic)
        self._writer = TopicWriter(cluster, settings.topic, may_claim, self._closing)
        self._reading = ThreadPoolExecutor(1, thread_name_prefix="state-reader")
        self._writing = ThreadPoolExecutor(1, thread_name_prefix="state-writer")
        self.former_claim: Claim | None = None

    @property
    def claim_offset(self) -> int:
        """Offset of this process's claim, available after `open`. It is higher than that of earlier claims."""
        return self._reader.claim_offset

    @property
    def can_encrypt(self) -> bool:
        """Whether written secrets are encrypted."""
        return bool(self._keyring.current)

    async def read(self, timeout: float) -> Records:
        """Return all records by key, without claiming the state.

        Raises:
            StateTooNewError: A newer engine has used this state.
            SettingsError: The key of a secret is missing.
            StateError: The topic could not be read within `timeout` seconds, or contains an invalid
                record.
        """
        try:
            return await self._read_whole({}, timeout)
        finally:
            await self._run(self._reading, self._reader.rest)

    async def open(self, claim: Claim, timeout: float) -> Records:
        """Claim the state and return all records by key, except for claims.

        Afterwards all records have today's format, and the first key encrypts all secrets.

        Args:
            claim: Identity of this process.
            timeout: Time limit in seconds for each of three steps.

        Raises:
            StateTooNewError: A newer engine has used this state. Nothing was claimed.
            SettingsError: The key of a secret is missing. Nothing was claimed.
            StateError: The topic could not be read or claimed within `timeout` seconds, or contains
                an invalid record.
        """
        values: Values = {}
        before = await self._read_whole(values, timeout)
        former, known = before.get(CLAIM_KEY), dict(values)
        self.former_claim = former if isinstance(former, Claim) else None
        await self._run(self._writing, self._writer.claim, claim, self._keyring, timeout)
        await self._run(self._reading, self._reader.read, values, claim.instance_id, timeout)
        # All other processes wait for this, so only what has changed since the first read is decoded again.
        changed = {key: data for key, data in values.items() if data != known.get(key)}
        records = {key: before[key] for key in values if key not in changed}
        records |= await self._run(self._reading, self._decode, changed)
        await self._run(self._writing, self._writer.rewrite, values, records)
        loop = asyncio.get_running_loop()
        loop.run_in_executor(self._reading, self._follow, claim, loop)
        return {key: value for key, value in records.items() if not isinstance(value, Claim)}

    async def _read_whole(self, values: Values, timeout: float) -> Records:
        self._keyring = await self._run(self._reading, load_keyring, self._settings)
        await self._run(self._reading, self._reader.read, values, None, timeout)
        return await self._run(self._reading, self._decode, values)

    async def write(self, changes: Mapping[str, Stored | None]) -> None:
        """Write records in one transaction. None deletes a record. If an error is raised, nothing was stored.

        Raises:
            StateFencedError: Another process has taken over the state, so this session must end.
            StateUnavailableError: The local cluster does not accept the write at the moment.
        """
        await self._run(self._writing, self._writer.write, changes)

    def gone(self, is_gone: bool) -> None:
        """Set whether the topic was deleted. If so, a current write is not retried."""
        if is_gone:
            self._writer.is_gone.set()
        else:
            self._writer.is_gone.clear()

    async def recreate(self, records: Mapping[str, Stored | None]) -> None:
        """Write the claim and all records in one transaction, into the topic that replaced the deleted one.

        Raises:
            StateFencedError: Another process has claimed the new topic, so this session must end.
            StateUnavailableError: The local cluster does not accept the write at the moment.
                Nothing was stored.
        """
        await self._run(self._writing, self._writer.recreate, records)
        self._reader.start_again()

    async def close(self) -> None:
        """Stop following the topic. No writes are possible afterwards."""
        self._closing.set()
        await asyncio.get_running_loop().run_in_executor(None, self._shut_down)

    def _shut_down(self) -> None:
        self._reading.shutdown()
        self._writing.shutdown()
        self._reader.close()
        self._writer.close()

    @staticmethod
    async def _run(executor: ThreadPoolExecutor, function: Callable[..., Response], *arguments: Any) -> Response:
        return await asyncio.get_running_loop().run_in_executor(executor, function, *arguments)

    def _decode(self, values: Values) -> Records:
        """Decode the records after all were read, because the key of an overwritten record may no longer exist."""
        return {key: decode(key, data, self._keyring) for key, data in values.items()}

    def _follow(self, claim: Claim, loop: asyncio.AbstractEventLoop) -> None:
        """Watch for the claim of another process until the topic is closed."""
        try:
            successor = self._reader.wait_for_successor(claim, self._closing)
        except Exception as error:
            loop.call_soon_threadsafe(self._on_lost, error)
        else:
            if successor is not None:
                loop.call_soon_threadsafe(self._on_lost, taken_over(successor))
