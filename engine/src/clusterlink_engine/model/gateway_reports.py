"""What gateways tell the engine about themselves and their clients. None of it is stored."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class RouteClient:
    """Connections with one client id from one host. The .proto file describes the fields."""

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
