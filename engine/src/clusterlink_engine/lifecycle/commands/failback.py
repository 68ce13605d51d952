"""Check that a link can write to the cluster on which a reverse, a restore or a new mirror topic puts the mirror."""

from clusterlink_engine.admin import own_producer
from clusterlink_engine.admin.joint_requests import shared
from clusterlink_engine.admin.open_transactions import sees_all_transactions
from clusterlink_engine.base.errors import FailedPreconditionError, UnsupportedClusterError
from clusterlink_engine.base.printable import command_line
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.model.links import Direction, Link, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.replication.gap_strategy import may_fill_gaps
from clusterlink_engine.wire.capabilities import ClusterRole


async def prepare_failback(
    context: LeaderContext, mirror: MirrorTopic, *, ignores_transactions: bool, validate_only: bool
) -> None:
    """Check what does not depend on the topic, so one call is enough for all mirror topics of a link and direction.

    With `ignores_transactions`, go on although open transactions may be invisible. See also `prepare_outbound`.

    Raises:
        FailedPreconditionError: The link is not BIDIRECTIONAL, lacks permissions, or its remote cluster is too old.
        KafkaError: The source does not respond.
    """
    link = context.state.link(mirror.link, "link")
    if mirror.direction is Direction.REMOTE_TO_LOCAL:  # The link has written to the local cluster before.
        await prepare_outbound(context, link, validate_only=validate_only)
    cluster = context.local_worker.flow(mirror).source.cluster
    if not ignores_transactions and not await sees_all_transactions(cluster):
        raise FailedPreconditionError(
            f"The engine cannot see open transactions on the {cluster.side} cluster. If one of them ends later, its marker "
            "is written to the new mirror, which then fails. Grant DESCRIBE on the transactional id *. If no producer of "
            "these topics uses transactions, go on with --ignore-transactions (`ignore_transactions` in the API and in "
            "Terraform).",
            field="ignore_transactions",
            reason="TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
        )


async def prepare_outbound(context: LeaderContext, link: Link, *, validate_only: bool) -> None:
    """Check that a link can write mirrors to its remote cluster, and store the producer id that it needs there.

    Raises:
        FailedPreconditionError: The link is not BIDIRECTIONAL, lacks permissions, or its remote cluster is too old.
        KafkaError: The remote cluster does not respond.
    """
    if link.mode is not LinkMode.BIDIRECTIONAL:
        remedy = (
            "A link with a topic prefix cannot become one."
            if link.topic_prefix
            else f"Change it with `{command_line('link update', [link.name], mode='BIDIRECTIONAL')}`, "
            "or with `mode` in Terraform."
        )
        raise FailedPreconditionError(
            f'The mode of the link "{link.name}" is {link.mode}; only a BIDIRECTIONAL link can reverse its mirror topics. '
            + remedy,
            field="name",
            reason="LINK_NOT_BIDIRECTIONAL",
        )
    cluster = context.local_worker[link.name].inbound.source.cluster
    if refusal := (await cluster.capabilities()).refusal(ClusterRole.FAILBACK):
        raise FailedPreconditionError(refusal, field="name", reason=UnsupportedClusterError.reason)
    if not await shared(may_fill_gaps, cluster, link.link_id):
        raise FailedPreconditionError(
            "The link has no permission to fill gaps on the remote cluster. Grant ALTER on the cluster, and DESCRIBE, READ, "
            "WRITE, DELETE, ALTER, ALTER_CONFIGS and DESCRIBE_CONFIGS on the source topics. If the cluster allows no "
            "markers, grant WRITE on the transactional ids with the prefix clusterlink- instead of ALTER on it.",
            field="name",
            reason="CLUSTER_AUTHORIZATION_FAILED",
        )
    if link.remote_producer_id < 0 and not validate_only:
        producer_id = await shared(own_producer.init_producer_id, cluster)
        await context.state.change(
            context.state.links,
            link.name,
            lambda stored: (
                stored.model_copy(update={"remote_producer_id": producer_id}) if stored.remote_producer_id < 0 else None
            ),
        )
