"""What gateways tell the engine about themselves and their clients. None of it is stored."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from clusterlink_engine.model.doubts import Doubt
from clusterlink_engine.model.routes import GroupHandover
from clusterlink_engine.security.validity import Expiry

VERSIONS_PER_KEY: Final = 100
"""Factor of the API key in a number of `RouteClient.request_versions`."""

MAX_SEEN_GROUPS: Final = 2000
"""Maximum number of groups in a `WitnessReport`."""

MAX_SEEN_PARTITIONS: Final = 10_000
"""Maximum number of partitions of one topic in a `WitnessReport`."""

ALL_PARTITIONS: Final = -1
"""Index that stands for all partitions of a topic in a request for source ends."""

MAX_ASKED_PARTITIONS: Final = 2000
"""Maximum number of partitions in such a request. For more, a gateway asks for their topics."""

MAX_UNMIRRORED_TOPICS: Final = 100
"""Maximum number of written topics without a mirror that a gateway or a route remembers."""


@dataclass(frozen=True, slots=True)
class RouteClient:
    """Connections with one client id and one login from one host. The .proto file describes the fields."""

    client_id: str = ""
    host: str = ""
    software: str = ""
    gateway: str = ""
    written_topics: tuple[str, ...] = ()
    read_topics: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    member_ids: tuple[str, ...] = ()
    transactional_ids: tuple[str, ...] = ()
    uses_acks_zero: bool = False
    lacks_idempotence: bool = False
    producer_ids: tuple[int, ...] = ()
    request_versions: tuple[int, ...] = ()
    mechanism: str = ""
    user: str = ""
    unlisted_names: int = 0

    @property
    def requests(self) -> list[tuple[int, int]]:
        """API key and version of each request that it has sent."""
        return [divmod(number, VERSIONS_PER_KEY) for number in self.request_versions]


@dataclass(frozen=True, slots=True)
class WitnessReport:
    """What the clients of a gateway process have seen of the active cluster. The .proto file describes the fields."""

    generation: int = 0
    is_complete: bool = False
    ends: Mapping[str, tuple[int, ...]] = field(default_factory=dict)
    groups: tuple[GroupHandover, ...] = ()


@dataclass(frozen=True, slots=True)
class GatewayReport:
    """What a gateway process says about itself. The .proto file describes the fields."""

    route: str
    name: str
    incarnation: str
    number: int = 0
    known_revision: int = 0
    confirms: bool = False
    abandoned_attempt: int = 0
    is_leaving: bool = False
    connections: int = 0
    clients: tuple[RouteClient, ...] = ()
    has_more_clients: bool = False
    arrived_members: frozenset[str] = frozenset()
    pause_ms: int = 0
    target_problem: str = ""
    active_problem: str = ""
    doubts: tuple[Doubt, ...] = ()
    witness: WitnessReport = WitnessReport()
    sync_wait_ms: int = 0
    sync_wait_topic: str = ""
    sync_wait_partition: int = 0
    released_ms: int = 0
    unmirrored_topics: tuple[str, ...] = ()
    certificates: tuple[Expiry, ...] = ()
