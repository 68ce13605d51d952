"""What the applications do. `Clients.java`, `clients.py` and `franz/main.go` run each member of a role in a thread.

They get one properties file for each member. Keys that begin with `test.` describe its work, and the others are settings of
the client. Writers work while the file `test.switch` exists. A value is `role:number`. Each event is a line:
milliseconds, role, member, kind, details. The details of `acknowledged` and `read` are a run of records: topic, partition,
first offset, first value, length.
"""

from dataclasses import dataclass, field
from enum import StrEnum


class Work(StrEnum):
    """Main loop of a member."""

    PRODUCE = "produce"
    TRANSACT = "transact"  # It aborts every fifth transaction on purpose.
    COPY = "copy"
    SUBSCRIBE = "subscribe"
    ASSIGN = "assign"


@dataclass(frozen=True)
class Role:
    """Kind of application, with the settings in which it differs from the defaults of each library.

    Attributes:
        burst: Records that a writer sends to one partition at a time. A transaction has three bursts.
        pause_ms: Time between bursts, or between the transactions of a consume-transform-produce application.
        settings: Settings for all libraries.
    """

    name: str
    work: Work
    members: int = 1
    settings: dict[str, str] = field(default_factory=dict)
    librdkafka: dict[str, str] = field(default_factory=dict)
    java: dict[str, str] = field(default_factory=dict)
    franz_go: dict[str, str] = field(default_factory=dict)
    is_static: bool = False
    burst: int = 1
    pause_ms: int = 40

    @property
    def writes(self):
        return self.work in (Work.PRODUCE, Work.TRANSACT)

    @property
    def has_group(self):
        return self.work in (Work.COPY, Work.SUBSCRIBE)


_STRATEGY = "partition.assignment.strategy"
_CONSUMER_PROTOCOL = {"group.protocol": "consumer"}

IDEMPOTENT = Role("idempotent", Work.PRODUCE, librdkafka={"enable.idempotence": "true"})
TRANSACTIONAL = Role("transactional", Work.TRANSACT)
COPY = Role("copy", Work.COPY)
EAGER = Role("eager", Work.SUBSCRIBE, 2, franz_go={"balancer": "range"})
COOPERATIVE = Role(
    "cooperative",
    Work.SUBSCRIBE,
    2,
    librdkafka={_STRATEGY: "cooperative-sticky"},
    java={_STRATEGY: "org.apache.kafka.clients.consumer.CooperativeStickyAssignor"},
)
STATIC = Role("static", Work.SUBSCRIBE, 2, is_static=True)
KIP_848 = Role("kip848", Work.SUBSCRIBE, 2, settings=_CONSUMER_PROTOCOL)
KIP_848_COPY = Role("kip848-copy", Work.COPY, settings=_CONSUMER_PROTOCOL)
ASSIGN = Role("assign", Work.ASSIGN)
MARKS = Role("marks", Work.SUBSCRIBE, 2, franz_go={"commits": "marks"})  # Only for franz-go.

CLASSIC = (IDEMPOTENT, TRANSACTIONAL, COPY, EAGER, COOPERATIVE, STATIC, ASSIGN)
ALL = (*CLASSIC, KIP_848, KIP_848_COPY)
