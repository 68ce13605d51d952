"""Conversion between the messages of routes and gateways, and the engine's own types. No I/O."""

from collections.abc import Iterable, Mapping
from dataclasses import asdict
from hashlib import sha256

from google.protobuf.timestamp_pb2 import Timestamp

from clusterlink_engine.api.convert_problems import problems
from clusterlink_engine.base.errors import InvalidArgumentError, Side
from clusterlink_engine.base.printable import printable
from clusterlink_engine.checks.facts.status import RouteNow
from clusterlink_engine.checks.problems import of_route
from clusterlink_engine.model import failovers, switchovers
from clusterlink_engine.model.doubts import Doubt
from clusterlink_engine.model.gateway_reports import GatewayReport, RouteClient, WitnessReport
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.protection import has_waiting_clients
from clusterlink_engine.model.routes import (
    DEFAULT_MAX_PAUSE_MS,
    HOLDING_WRITES,
    SELF_RELEASING,
    Acknowledge,
    GroupHandover,
    Loss,
    MovedTransactionalId,
    ProducerSequence,
    Route,
    RouteSpec,
    other_side,
)
from clusterlink_engine.security.validity import Expiry
from clusterlink_proto import v1

_SIDES = {Side.REMOTE: v1.ROUTE_SIDE_REMOTE, Side.LOCAL: v1.ROUTE_SIDE_LOCAL}


def route_spec(message: v1.Route) -> RouteSpec:
    """Convert the attributes that a user has chosen."""
    return RouteSpec(
        name=message.name,
        link=message.link,
        advertise=message.advertise,
        topics=tuple(sorted(set(message.topics))),
        max_pause_ms=message.max_pause_ms or DEFAULT_MAX_PAUSE_MS,
        acknowledge=_acknowledge(message.acknowledge),
        sync_timeout_ms=message.sync_timeout_ms,
        allow_release=message.allow_release,
    )


def _acknowledge(number: int) -> Acknowledge:
    if number not in v1.Acknowledge.values():
        raise InvalidArgumentError(f"The mode {number} is unknown; use ASYNC or SYNC.", field="route.acknowledge")
    return Acknowledge.SYNC if number == v1.ACKNOWLEDGE_SYNC else Acknowledge.ASYNC


def side(number: int) -> Side:
    """Convert the target of a switchover.

    Raises:
        InvalidArgumentError: It is missing or unknown.
    """
    for found, known in _SIDES.items():
        if known == number:
            return found
    raise InvalidArgumentError("The switchover has no valid target; set `to` to LOCAL or REMOTE.", field="to")


def route(now: RouteNow, link: Link | None = None) -> v1.Route:
    """Describe a route with its gateways and its problems."""
    stored = now.route
    return v1.Route(
        name=stored.name,
        link=stored.link,
        advertise=stored.advertise,
        topics=stored.topics,
        max_pause_ms=stored.max_pause_ms,
        active=_SIDES[stored.active],
        phase=v1.RoutePhase.Value(f"ROUTE_PHASE_{stored.phase}"),
        generation=stored.generation,
        broker_ports=stored.broker_ports,
        gateways=[
            v1.Gateway(
                name=name,
                is_silent=name in now.silent,
                connections=now.connections.get(name, 0),
                heard_at=_time(now.heard_at.get(name, 0)),
            )
            for name in sorted(stored.gateways)
        ],
        switchover=_switchover(now) if stored.switchover else None,
        problems=problems(of_route(now)),
        acknowledge=v1.Acknowledge.Value(f"ACKNOWLEDGE_{stored.acknowledge}"),
        sync_timeout_ms=stored.sync_timeout_ms,
        allow_release=stored.allow_release,
        protection=v1.RouteProtection(
            state=now.protection.state,
            reason=now.protection.reason,
            since=_time(now.protection.since),
            unprotected=now.protection.unprotected,
        ),
        is_managed_by_terraform=link is not None and link.is_managed_by_terraform,
    )


def _switchover(now: RouteNow) -> v1.Switchover:
    stored = switchovers.switchover_of(now.route)
    return v1.Switchover(
        attempt=stored.attempt,
        to=_SIDES[stored.to],
        result=v1.SwitchoverResult.Value(f"SWITCHOVER_RESULT_{stored.result}"),
        message=stored.message,
        pause_ms=switchovers.pause_ms(now.route, now.at),
        warnings=stored.warnings,
        started_at=_time(stored.started_at),
        ended_at=_time(stored.ended_at),
        max_pause_ms=stored.max_pause_ms,
        holds_writes=now.route.phase in HOLDING_WRITES,
        can_cancel=now.can_cancel,
        is_failover=now.route.is_failover,
        loss=loss(failovers.failover_of(now.route).loss, now.route) if now.route.is_failover else None,
    )


def loss(found: Loss | None, of: Route) -> v1.RouteLoss | None:
    """Describe the loss of a failover, if there is one."""
    if found is None:
        return None
    return v1.RouteLoss(**found._asdict(), summary=failovers.describe_loss(found, is_synchronous=of.is_synchronous))


def _time(milliseconds: int) -> Timestamp | None:
    return Timestamp(seconds=milliseconds // 1000, nanos=milliseconds % 1000 * 1_000_000) if milliseconds else None


def client(found: RouteClient) -> v1.RouteClient:
    """Describe a client."""
    return v1.RouteClient(**asdict(found))


def report(message: v1.GatewayReport) -> GatewayReport:
    """Convert the report of a gateway."""
    return GatewayReport(
        route=message.route,
        name=message.name,
        incarnation=message.incarnation,
        number=message.number,
        known_revision=message.known_revision,
        confirms=message.confirms,
        abandoned_attempt=message.abandoned_attempt,
        is_leaving=message.is_leaving,
        connections=message.connections,
        clients=tuple(_reported_client(client, message.name) for client in message.clients),
        has_more_clients=message.has_more_clients,
        arrived_members=frozenset(message.arrived_guests),
        pause_ms=message.pause_ms,
        target_problem=printable(message.target_problem),
        active_problem=printable(message.active_problem),
        doubts=tuple(
            Doubt(batch.id, (batch.topic, batch.partition, batch.producer_id), batch.epoch, batch.sequence)
            for batch in message.doubts
        ),
        witness=_witness(message.witness),
        sync_wait_ms=message.sync_wait_ms,
        sync_wait_topic=printable(message.sync_wait_topic),
        sync_wait_partition=message.sync_wait_partition,
        released_ms=message.released_ms,
        unmirrored_topics=tuple(message.unmirrored_topics),
        certificates=tuple(_expiry(certificate, message.name) for certificate in message.certificates),
    )


def _expiry(message: v1.GatewayCertificate, gateway: str) -> Expiry:
    texts = message.subject, message.kind, message.use, message.address, f"gateway {gateway}"
    return Expiry(message.expire_time.seconds, *map(printable, texts))


def _witness(message: v1.GatewayWitness) -> WitnessReport:
    groups = tuple(
        GroupHandover(
            group=group.group,
            uses_consumer_protocol=group.uses_consumer_protocol,
            members=tuple(group.guests),
            instances=dict(group.instances),
        )
        for group in message.groups
    )
    ends = {topic.topic: tuple(topic.ends) for topic in message.topics}
    return WitnessReport(message.generation, message.is_complete, ends, groups)


def _reported_client(message: v1.RouteClient, gateway: str) -> RouteClient:
    return RouteClient(
        client_id=message.client_id,
        host=message.host,
        software=message.software,
        gateway=gateway,
        written_topics=tuple(message.written_topics),
        read_topics=tuple(message.read_topics),
        groups=tuple(message.groups),
        member_ids=tuple(message.member_ids),
        transactional_ids=tuple(message.transactional_ids),
        uses_acks_zero=message.uses_acks_zero,
        lacks_idempotence=message.lacks_idempotence,
        request_versions=tuple(message.request_versions),
        mechanism=message.mechanism,
        user=message.user,
        unlisted_names=message.unlisted_names,
    )


def desired_state(stored: Route, now_ms: int) -> v1.GatewayOrders:
    """Return all that the gateways of a route need to know."""
    deadline = stored.switchover.deadline if stored.switchover and stored.phase in SELF_RELEASING else 0
    return v1.GatewayOrders(
        revision=stored.revision,
        phase=v1.RoutePhase.Value(f"ROUTE_PHASE_{stored.phase}"),
        active=_SIDES[stored.active],
        generation=stored.generation,
        attempt=stored.attempt,
        release_after_ms=max(deadline - now_ms, 0),
        advertise=stored.advertise,
        broker_ports=stored.broker_ports,
        cluster_id=stored.cluster_id,
        active_cluster_id=stored.cluster_ids.get(stored.active, ""),
        bootstrap_servers=stored.bootstrap_servers.get(stored.active, ()),
        target_cluster_id=stored.cluster_ids.get(other_side(stored.active), ""),
        target_bootstrap_servers=stored.bootstrap_servers.get(other_side(stored.active), ()),
        apis=[
            v1.ApiRange(api_key=key, min_version=lowest, max_version=highest)
            for key, (lowest, highest) in sorted(stored.apis.items())
        ],
        topics=[
            v1.RouteTopic(name=name, shown_id=ids.virtual_id, active_id=ids.active_id)
            for name, ids in sorted(stored.topic_ids.items())
        ],
        sequences=map(_sequence, stored.tables.sequences),
        transactional_ids=map(_moved_id, stored.tables.transactional_ids),
        handovers=map(_handover, stored.handovers),
        failover_generation=stored.failover.generation if stored.failover else 0,
        has_exact_sequences=stored.failover is not None and stored.failover.has_exact_sequences,
        lost_transactional_ids=[
            v1.MovedTransactionalId(name=name, shown_id=producer_id, shown_epoch=epoch)
            for name, (producer_id, epoch) in (stored.failover.transactional_ids if stored.failover else {}).items()
        ],
        abandoned_topics=stored.abandoned_topics,
        processes=sha256(repr(sorted(stored.gateways.items())).encode()).hexdigest(),
        protected_topics=sorted(stored.protected_topics),
        protection_revision=stored.protection_revision,
        unmirrored_topics=stored.unmirrored_topics,
        has_waiting_clients=has_waiting_clients(stored),
        sync_timeout_ms=stored.sync_timeout_ms,
        allow_release=stored.allow_release,
    )


def ends(found: Mapping[str, Mapping[int, int]], unread: Iterable[tuple[str, int]] = ()) -> v1.RouteEnds:
    """Describe offsets by topic and partition."""
    return v1.RouteEnds(
        topics=[
            v1.SeenEnds(topic=topic, ends=[some.get(index, 0) for index in range(max(some, default=-1) + 1)])
            for topic, some in found.items()
        ],
        unread=[v1.SourcePartition(topic=topic, partition=index) for topic, index in unread],
    )


def _sequence(entry: ProducerSequence) -> v1.ProducerSequence:
    return v1.ProducerSequence(
        topic=entry.topic,
        partition=entry.partition,
        producer_id=entry.producer_id,
        epoch=entry.epoch,
        last_sequence=entry.last_sequence,
        has_continued=entry.has_continued,
        doubt_id=entry.lookup.doubt_id if entry.lookup else 0,
        batches=[v1.WrittenBatch(**batch._asdict()) for batch in entry.lookup.batches] if entry.lookup else (),
    )


def _moved_id(moved: MovedTransactionalId) -> v1.MovedTransactionalId:
    return v1.MovedTransactionalId(
        name=moved.name,
        shown_id=moved.virtual_id,
        shown_epoch=moved.virtual_epoch,
        active_id=moved.active_id,
        active_epoch=moved.active_epoch,
        has_committed=moved.has_committed,
    )


def _handover(stored: GroupHandover) -> v1.GroupHandover:
    return v1.GroupHandover(
        group=stored.group,
        uses_consumer_protocol=stored.uses_consumer_protocol,
        guests=stored.members,
        seat_member_id=stored.placeholder.member_id if stored.placeholder else "",
        seat_generation=stored.placeholder.generation if stored.placeholder else 0,
        is_complete=stored.is_complete,
        instances=stored.instances,
    )
