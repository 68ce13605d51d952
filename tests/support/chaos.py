"""What happens in an ordinary month, as events that a seed draws, and a scene that they happen to.

An event is a context: it begins, other things go on, and it ends with everything as it was, or repaired as an operator would.
Events of the local side (the engine and its cluster) and of the source's side can happen at the same time.
"""

import random
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AclOperation

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.devkit.settings import SASL
from clusterlink_proto import v1
from tests.support import rights, topics, ways
from tests.support.compare import compare_compacted, compare_topics
from tests.support.engine import EngineProcess
from tests.support.load import Load
from tests.support.observer import Bounds, Observer
from tests.support.proxy import Proxy
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

USERS = {"engine": "e", "link": "l"}

_SECONDS = 120.0
_PAUSE_SECONDS = 0.3

# What an operator, or a tool, may do to a mirror topic for a moment.
_MIRROR_CHANGES: Sequence[Mapping[str, str]] = (
    {"max.message.bytes": "100"},
    {"min.insync.replicas": "2"},
    {"message.timestamp.before.max.ms": "1000"},
)
# Likewise to a source topic, with what it had before.
_SOURCE_CHANGES: Sequence[tuple[Mapping[str, str], Mapping[str, str]]] = (
    ({"max.message.bytes": "2000000"}, {"max.message.bytes": "1048588"}),
    ({"cleanup.policy": "compact"}, {"cleanup.policy": "delete"}),
    ({"retention.ms": "3600000000"}, {"retention.ms": "-1"}),
)


@dataclass
class Scene:
    """An engine, a source of several brokers behind proxies, topics of all kinds under load, and groups that read them.

    Attributes:
        was_compacted: Source topics that were compacted for a while. If the engine noticed, it asks for a comparison.
    """

    source: KafkaCluster
    destination: KafkaCluster
    proxies: Sequence[Proxy]
    load: Load
    start_engine: StartEngine
    prefix: str
    randomness: random.Random
    engine: EngineProcess = field(init=False)
    was_compacted: set[str] = field(default_factory=set)

    def __post_init__(self) -> None:
        self._here = Observer(self.destination.bootstrap_servers)
        self._there = Observer(self.source.bootstrap_servers)
        wait_until(lambda: self._learn_bounds() or True, "all brokers to know the new topics")  # type: ignore[func-returns-value]
        self._log_starts = {
            name: wait_until(partial(topics.log_starts, self.source.bootstrap_servers, name), "the log starts")
            for name in self.load.topics
            if name not in self.load.compacted
        }
        self.state_topic = f"_state-{self.prefix}"
        self.local_rights = [
            *rights.local(self.prefix, self.state_topic),
            rights.MARKERS,
            rights.group(self.prefix, AclOperation.READ),
        ]
        self.remote_rights = [*rights.remote(self.prefix), rights.group(self.prefix, AclOperation.DESCRIBE)]
        rights.grant(self.destination.bootstrap_servers, "engine", self.local_rights)
        rights.grant(self.source.bootstrap_servers, "link", self.remote_rights)
        self.engine = self._another_engine()
        remote = ways.plain_text("link", USERS["link"]).remote(self.source)
        remote.bootstrap_servers[:] = [proxy.bootstrap_servers for proxy in self.proxies]
        sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[v1.Filter(name="*")])
        included = v1.TopicConfigSync(include=["segment.bytes"])
        link = v1.Link(name="link", remote_cluster=remote, consumer_offset_sync=sync, topic_config_sync=included)
        self.engine.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=_SECONDS)
        for name in self.load.topics:
            self.engine.create_mirror("link", name)
        for name in self.load.topics:
            self.engine.wait_until_caught_up(name, self.source)

    def _another_engine(self) -> EngineProcess:
        settings = ways.plain_text("engine", USERS["engine"]).settings()
        bootstrap = self.destination.servers(SASL)
        return self.start_engine(bootstrap, state_topic=self.state_topic, settings=settings, has_own_machine=True)

    def topic(self, kind: str) -> str:
        """Return the topic of a kind."""
        return f"{self.prefix}-{kind}"

    def moment(self, longest: float = 0.4) -> None:
        """Let a random time pass: the moment itself is what is drawn."""
        time.sleep(self.randomness.uniform(0, longest))

    def close(self) -> None:
        """Close the clients of both clusters."""
        self._here.close()
        self._there.close()

    # A round.

    def play(self, events: Sequence["Event"]) -> None:
        """Let events happen at the same time, under load; then wait until all logs and groups are as at the source."""
        self.load.start()
        self._play(events)
        self.load.stop()
        _repeat(self._learn_bounds)
        _repeat(self._move_groups)
        try:
            self._wait_until_equal()
        except AssertionError as error:
            error.add_note(f"The engine's log ends:\n{self.engine.log_tail(80)}")
            raise

    def _wait_until_equal(self) -> None:
        outcome = wait_until(self._outcome, "the mirror topics to be as their sources", pause=_PAUSE_SECONDS)
        assert outcome == "equal", outcome
        for group in self._groups():
            wait_until(
                lambda name=group: self._is_synced(name),  # type: ignore[misc]
                f"the group {group} to be synced",
                pause=_PAUSE_SECONDS,
            )

    def _play(self, events: Sequence["Event"]) -> None:
        self.moment(0.5)
        if not events:
            with suppress(KafkaException, AssertionError, TimeoutError):  # the coordinator is away
                self._move_groups()
            return
        with events[0](self):
            self._play(events[1:])

    def _outcome(self) -> str:
        """Return "equal", or why a mirror topic will never be. Raise what still differs while it can become equal."""
        for mirror in self.engine.mirror_topics.ListMirrorTopics(
            v1.ListMirrorTopicsRequest(), timeout=10
        ).mirror_topics:
            if mirror.state == v1.MIRROR_TOPIC_STATE_FAILED:
                errors = [part.error_message for part in self.engine.mirror(mirror.name).partitions if part.error]
                return f"{mirror.name}: {mirror.error_message} {errors}"
            if mirror.state == v1.MIRROR_TOPIC_STATE_DEGRADED and mirror.name in self.was_compacted:
                self._compare_and_clear(mirror.name)
            state = v1.MirrorTopicState.Name(mirror.state)
            assert state == "MIRROR_TOPIC_STATE_ACTIVE", f"{mirror.name} is {state}: {mirror.state_detail}"
        theirs, ours = self._there.bounds(self.load.topics), self._here.bounds(self.load.topics)
        different = {
            key: (theirs.get(key), ours.get(key))
            for key in theirs.keys() | ours.keys()
            if not self._are_equal(key[0], theirs.get(key), ours.get(key))
        }
        assert not different, f"log bounds of the source and of the mirror: {different}"
        return "equal"

    def _compare_and_clear(self, topic: str) -> None:
        """Do what the engine asks for after a topic was compacted for a while."""
        found = compare_topics(self.source.bootstrap_servers, self.destination.bootstrap_servers, topic, raw=False)
        assert found.equal, str(found)
        self.was_compacted.remove(topic)
        self.engine.mirror_topics.ClearMirrorTopicWarnings(
            v1.ClearMirrorTopicWarningsRequest(name=topic), timeout=_SECONDS
        )

    def _are_equal(self, topic: str, theirs: Bounds | None, ours: Bounds | None) -> bool:
        if theirs is None or ours is None:
            return False
        return theirs.end == ours.end and (topic in self.load.compacted or theirs.start == ours.start)

    def compare(self) -> None:
        """Compare all topics offset by offset."""
        here, there = self.source.bootstrap_servers, self.destination.bootstrap_servers
        for name in self.load.topics:
            if name in self.load.compacted:
                wrong = compare_compacted(here, there, name)
                assert not wrong, f"{name}: {len(wrong)} differences: {wrong[:10]}"
            else:
                found = compare_topics(here, there, name, raw=False)
                assert found.equal, str(found)

    # Groups.

    def _groups(self) -> dict[str, str]:
        """Return the topic that each group reads."""
        return {f"{self.prefix}-{kind}-{number}": self.topic(kind) for kind in ("plain", "old") for number in (1, 2)}

    def _is_synced(self, group: str) -> bool:
        ours, theirs = (side.places(group, self._bounds) for side in (self._here, self._there))
        return ours == theirs

    def _learn_bounds(self) -> None:
        self._bounds = self._there.bounds(set(self._groups().values()))

    def _move_groups(self) -> None:
        """Move the groups at the source, forward or back, between the log bounds of the last rest."""
        for group, topic in self._groups().items():
            bounds = {key: found for key, found in self._bounds.items() if key[0] == topic}
            self._there.move(group, {key: self.randomness.randint(*found) for key, found in bounds.items()})

    # Events of the local side.

    def _beside(self) -> EngineProcess:
        """Start another engine that shares the work; return one of the two as the victim, and go on with the other."""
        other = self._another_engine()
        self.engine.wait_for_shares(other)
        victim, self.engine = self.randomness.choice([(self.engine, other), (other, self.engine)])
        self.moment()
        return victim

    @contextmanager
    def engine_killed(self) -> Iterator[None]:
        """Kill the engine, and start it again."""
        self.engine.kill()
        self.moment()
        self.engine.start()
        yield

    @contextmanager
    def engine_killed_beside_another(self) -> Iterator[None]:
        """Kill one of two engines."""
        self._beside().kill()
        yield
        self.engine.wait_for_shares()

    @contextmanager
    def engine_asleep_beside_another(self) -> Iterator[None]:
        """Let one of two engines sleep until the other has its work, and wake it up."""
        victim = self._beside()
        with victim.asleep():
            self.engine.wait_for_shares()
            yield
        assert victim.wait() == 1, victim.log()

    @contextmanager
    def machine_stopped_beside_another(self) -> Iterator[None]:
        """Stop the machine of one of two engines until the other has its work: no clock of it notices."""
        victim = self._beside()
        with victim.asleep(notices=False):
            self.engine.wait_for_shares()
            yield
        assert victim.wait() == 1, victim.log()

    @contextmanager
    def engine_asleep_for_a_moment(self) -> Iterator[None]:
        """Let the engine sleep for less than its session."""
        with self.engine.asleep():
            self.moment(1.5)
        yield

    @contextmanager
    def engine_stopped_beside_another(self) -> Iterator[None]:
        """Stop one of two engines in order."""
        assert self._beside().stop() == 0
        yield
        self.engine.wait_for_shares()

    @contextmanager
    def destination_killed(self) -> Iterator[None]:
        """Kill the local broker, and start it again."""
        self.destination.nodes[0].kill()
        yield
        self.destination.nodes[0].start()

    @contextmanager
    def destination_asleep(self) -> Iterator[None]:
        """Let the local broker sleep, maybe for longer than the engine's session."""
        self.destination.nodes[0].suspend()
        yield
        self.moment(3.0)
        self.destination.nodes[0].resume()

    @contextmanager
    def local_right_missing(self) -> Iterator[None]:
        """Take one right away from the engine's user, and give it back."""
        with self._without(self.destination, "engine", self.randomness.choice(self.local_rights)):
            yield

    @contextmanager
    def mirror_settings_changed(self) -> Iterator[None]:
        """Change settings of a mirror topic; the engine sets them right again."""
        topic = self.randomness.choice(self.load.topics)
        topics.alter(self.destination.bootstrap_servers, topic, self.randomness.choice(_MIRROR_CHANGES))
        yield

    @contextmanager
    def compaction_during_a_pause(self) -> Iterator[None]:
        """Pause a compacted mirror topic while its source is written and cleaned, tombstones included."""
        (topic,) = self.load.compacted
        _repeat(lambda: self.engine.pause(topic))
        yield
        self.moment(3.0)
        _repeat(lambda: self.engine.resume(topic))

    # Events of the source's side.

    @contextmanager
    def source_node_killed(self) -> Iterator[None]:
        """Kill one source broker: its partitions have no leader until it starts again."""
        node = self.randomness.choice(self.source.nodes)
        node.kill()
        yield
        self.moment(3.0)
        node.start()
        self._retain()

    @contextmanager
    def source_node_asleep(self) -> Iterator[None]:
        """Let one source broker sleep."""
        node = self.randomness.choice(self.source.nodes)
        node.suspend()
        yield
        self.moment(3.0)
        node.resume()

    @contextmanager
    def source_log_start_back(self) -> Iterator[None]:
        """Delete records and kill the broker, which has not written the new log start to disk: it goes back."""
        there, topic = self.source.bootstrap_servers, self.topic("append-time")
        self._log_starts[topic] = topics.log_ends(there, topic)
        self._retain()
        self.moment(3.0)
        leader = topics.admin(there).list_topics(topic, timeout=_SECONDS).topics[topic].partitions[0].leader
        node = next(node for node in self.source.nodes if node.node_id == leader)
        node.kill()
        node.start()
        yield
        self._retain()

    def _retain(self) -> None:
        """Delete old records at the source again, as retention would, so that both sides begin at the same offset.

        A broker writes log starts to disk once a minute. If it is killed before, the log start goes back, in later rounds too.
        """
        for topic, starts in self._log_starts.items():
            _repeat(partial(topics.delete_records, self.source.bootstrap_servers, topic, starts))

    @contextmanager
    def source_right_missing(self) -> Iterator[None]:
        """Take one right away from the link's user, and give it back."""
        with self._without(self.source, "link", self.randomness.choice(self.remote_rights)):
            yield

    @contextmanager
    def source_settings_changed(self) -> Iterator[None]:
        """Change settings of a source topic, and change them back."""
        topic = self.randomness.choice([self.topic("plain"), self.topic("append-time")])
        changed, former = self.randomness.choice(_SOURCE_CHANGES)
        topics.alter(self.source.bootstrap_servers, topic, changed)
        if "cleanup.policy" in changed:
            self.was_compacted.add(topic)
        yield
        self.moment(6.0)
        topics.alter(self.source.bootstrap_servers, topic, former)

    @contextmanager
    def source_metadata_stale(self) -> Iterator[None]:
        """Let one source broker tell old metadata while a topic gets another partition."""
        proxy, there, topic = self.randomness.choice(self.proxies), self.source.bootstrap_servers, self.topic("old")
        proxy.replay_metadata()
        topics.grow(there, topic, len(topics.log_ends(there, topic)) + 1)
        yield
        self.moment(7.0)
        proxy.heal()

    @contextmanager
    def late_transaction(self) -> Iterator[None]:
        """Let a producer die in its transaction, which the coordinator aborts much later."""
        topic = self.topic("transactions")
        settings = {"bootstrap.servers": self.source.bootstrap_servers, "log_level": 0, "transaction.timeout.ms": 4000}
        producer = Producer({**settings, "transactional.id": f"{topic}-late-{self.randomness.random()}"})
        producer.init_transactions(_SECONDS)
        producer.begin_transaction()
        for number in range(10):
            producer.produce(topic, b"late %d" % number, partition=number % 2)
        producer.flush(_SECONDS)
        yield

    @contextmanager
    def _without(self, cluster: KafkaCluster, user: str, right: rights.Right) -> Iterator[None]:
        rights.take_away(cluster.bootstrap_servers, user, right)
        try:
            yield
            self.moment(7.0)
        finally:
            rights.grant(cluster.bootstrap_servers, user, [right])


def _repeat(call: Callable[[], None]) -> None:
    """Call until it succeeds: a broker or the engine may be away for a moment."""

    def succeeds() -> bool:
        call()
        return True

    wait_until(succeeds, "a call to succeed")


Event = Callable[[Scene], AbstractContextManager[None]]

LOCAL_EVENTS: Sequence[Event] = (
    Scene.engine_killed,
    Scene.engine_killed_beside_another,
    Scene.engine_asleep_beside_another,
    Scene.machine_stopped_beside_another,
    Scene.engine_asleep_for_a_moment,
    Scene.engine_stopped_beside_another,
    Scene.destination_killed,
    Scene.destination_asleep,
    Scene.local_right_missing,
    Scene.mirror_settings_changed,
    Scene.compaction_during_a_pause,
)
SOURCE_EVENTS: Sequence[Event] = (
    Scene.source_node_killed,
    Scene.source_node_asleep,
    Scene.source_log_start_back,
    Scene.source_right_missing,
    Scene.source_settings_changed,
    Scene.source_metadata_stale,
    Scene.late_transaction,
)
