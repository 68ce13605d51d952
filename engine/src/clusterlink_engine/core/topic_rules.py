"""Decide what happens to a mirror topic when its source topic or the mirror topic itself has changed."""

from dataclasses import dataclass

from clusterlink_engine.core.batch_header import FailureReason
from clusterlink_engine.model.states import MirrorError

# Maximum number of partitions of a mirror topic. Kafka has no limit. But each partition takes memory
# of the engine and of the local brokers, so the remote cluster must not control their number alone.
MAX_PARTITIONS = 10_000

# Maximum number of partitions of a link up to which mirror topics are created and get more partitions
# automatically. The remote cluster determines how many partitions its topics have, and a cluster with KRaft
# supports some hundred thousand replicas.
MAX_LINK_PARTITIONS = 50_000

# Number of brokers that must report the same problem, if the cluster has this many.
_WITNESSES = 2


@dataclass(frozen=True, slots=True)
class TopicObservation:
    """Description of a topic by one broker.

    Attributes:
        name: Name of the topic.
        topic_id: Id of the topic. Empty if the broker does not know the topic.
        partition_count: Number of partitions.
        error: Kafka's name of the error, if the broker returned an error instead of a description.
            Otherwise empty.
    """

    name: str
    topic_id: str = ""
    partition_count: int = 0
    error: str = ""


@dataclass(frozen=True, slots=True)
class Grow:
    """Instruction to add partitions to the mirror topic."""

    partition_count: int


def claim_about_source(topic_id: str, partition_count: int, seen: TopicObservation) -> FailureReason | Grow | None:
    """Compare a source topic with its stored description. A mirror topic gets at most MAX_PARTITIONS.

    Args:
        topic_id: Id of the source topic when the mirror topic was created.
        partition_count: Number of partitions of the mirror topic.
        seen: Description of the source topic by one broker.

    Returns:
        Reason why the mirror topic would fail if the broker is right, or the number of partitions
        that the mirror topic needs. None if nothing has changed.
    """
    if seen.error:
        return None  # An error is not a statement about the topic.
    if not seen.topic_id:
        return FailureReason(
            MirrorError.SOURCE_TOPIC_MAY_BE_DELETED, f'The source topic "{seen.name}" is missing. It may be deleted.'
        )
    if seen.topic_id != topic_id:
        return FailureReason(
            MirrorError.SOURCE_TOPIC_ID_CHANGED,
            f'The source topic "{seen.name}" was re-created. Its id is now {seen.topic_id}, and was {topic_id} before.',
        )
    if seen.partition_count < partition_count:
        return FailureReason(
            MirrorError.SOURCE_PARTITIONS_DECREASED,
            f'The source topic "{seen.name}" has only {seen.partition_count} partitions, but the mirror topic has '
            f"{partition_count}.",
        )
    wanted = min(seen.partition_count, MAX_PARTITIONS)
    return Grow(wanted) if wanted > partition_count else None


def claim_about_mirror(topic_id: str, seen: TopicObservation) -> FailureReason | None:
    """Compare a mirror topic with its stored description. See `claim_about_source` for arguments and result."""
    if seen.error or seen.topic_id == topic_id:
        return None
    if not seen.topic_id:
        return FailureReason(
            MirrorError.MIRROR_TOPIC_CHANGED, f'Another client deleted the mirror topic "{seen.name}".'
        )
    return FailureReason(
        MirrorError.MIRROR_TOPIC_CHANGED,
        f'Another client re-created the mirror topic "{seen.name}". Its id is now {seen.topic_id}, and was {topic_id} before.',
    )


class Suspicion:
    """Problem of a topic that brokers report, until it is confirmed.

    A broker that is isolated or has just started can report an outdated description. So a claim is
    confirmed only after several brokers have made it for some time, and no broker has contradicted.

    Attributes:
        claim: Problem that the brokers report. None if the last broker reported no problem.
    """

    def __init__(self) -> None:
        self.claim: FailureReason | None = None
        self._since = self._heard_at = 0.0
        self._brokers: set[str] = set()

    def hear(self, claim: FailureReason | None, broker: str, now: float, *, longest_silence: float) -> None:
        """Process the report of a broker.

        Args:
            claim: Reported problem, or None.
            broker: Address of the broker. Empty if it is unknown, and then the broker is not counted.
            now: Current time in seconds. All calls must use the same clock.
            longest_silence: Seconds without a report after which earlier claims are discarded. There
                are no reports while the mirror topic is paused, for example.
        """
        if claim != self.claim or now - self._heard_at > longest_silence:
            self.claim, self._since = claim, now
            self._brokers.clear()
        self._heard_at = now
        if broker:
            self._brokers.add(broker)

    def confirmed(self, now: float, *, min_seconds: float, brokers: int) -> FailureReason | None:
        """Return the claim if it is confirmed, otherwise None.

        Args:
            now: Current time in seconds, on the same clock as for `hear`.
            min_seconds: Seconds for which brokers must have made the claim.
            brokers: Number of brokers in the cluster.
        """
        if now - self._since < min_seconds or len(self._brokers) < min(brokers, _WITNESSES):
            return None
        return self.claim
