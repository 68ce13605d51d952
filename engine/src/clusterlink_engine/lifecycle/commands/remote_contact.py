"""Contact the remote cluster of a link that is created or changed, and explain why it cannot be used."""

import asyncio
import logging

from clusterlink_engine.admin.cluster_identity import HOW_TO_TELL, is_local_cluster
from clusterlink_engine.admin.connectivity import HOW_TO_ADVERTISE, advertised, reach_all, unreached
from clusterlink_engine.admin.own_producer import init_producer_id
from clusterlink_engine.base.errors import (
    AuthenticationFailedError,
    BrokerRefusedError,
    CertificateRefusedError,
    FailedPreconditionError,
    KafkaError,
    SameClusterError,
    Side,
    UnsupportedClusterError,
    WrongClusterError,
)
from clusterlink_engine.lifecycle.older_sources import list_older
from clusterlink_engine.model.active_side import OlderTopics
from clusterlink_engine.model.links import LATEST, Link, LinkSpec, RemoteCluster
from clusterlink_engine.runtime.link import open_remote
from clusterlink_engine.wire.capabilities import ClusterRole
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import Metadata

log = logging.getLogger(__name__)

# Time limit for create and update to reach the remote cluster.
_CONNECT_SECONDS = 10.0

_BOOTSTRAP = "link.remote_cluster.bootstrap_servers"


class RemoteContact:
    """Short connections to remote clusters. The local cluster and its state topic show whether one is the local one."""

    def __init__(self, local: Cluster, state_topic: str) -> None:
        self._local = local
        self._state_topic = state_topic

    async def first_contact(self, link: Link) -> tuple[Link, list[OlderTopics]]:
        """Check the remote cluster of a new link. Return the link with the id of that cluster, and its other records.

        Every link takes this step, at its creation or as soon as a connector allows it. It raises the errors of
        `with_cluster_id`.
        """
        remote = await self.with_cluster_id(link, is_first=True)
        contacted = link.model_copy(update={"remote": remote, "is_id_unconfirmed": False})
        older = [await list_older(contacted)] if link.mirror_start_offset == LATEST else []
        return contacted, older

    async def with_cluster_id(self, spec: LinkSpec, *, is_first: bool = False) -> RemoteCluster:
        """Contact the remote cluster, and return its description with the cluster id.

        Raises:
            FailedPreconditionError: The cluster cannot be reached, or is the wrong one.
            KafkaError: The cluster rejects a request.
        """
        remote = spec.remote
        cluster = open_remote(remote, spec.config, _CONNECT_SECONDS / 2)
        cluster.avoided_id = "" if spec.topic_prefix else self._local.cluster_id
        try:
            async with asyncio.timeout(_CONNECT_SECONDS):
                metadata = await cluster.metadata([])
                (await cluster.capabilities()).require(ClusterRole.SOURCE)
                if not spec.topic_prefix:
                    await self._check_is_another(cluster)
                await _require_a_broker(cluster, metadata)
        except SameClusterError as error:
            raise FailedPreconditionError(str(error), field=_BOOTSTRAP, reason=error.reason) from error
        except WrongClusterError as error:
            text = str(error) if is_first else error.with_advice(spec.name, remote.bootstrap_servers)
            raise FailedPreconditionError(text, field="link.remote_cluster.cluster_id", reason=error.reason) from error
        except UnsupportedClusterError as error:
            raise FailedPreconditionError(str(error), field=_BOOTSTRAP, reason=error.reason) from error
        except TimeoutError as error:
            raise FailedPreconditionError(
                f"The remote cluster at {', '.join(remote.bootstrap_servers)} did not respond within {_CONNECT_SECONDS:g} s.",
                field=_BOOTSTRAP,
                reason="TIMEOUT_ERROR",
            ) from error
        except BrokerRefusedError:
            raise
        except AuthenticationFailedError as error:
            raise FailedPreconditionError(
                f"The remote cluster cannot be used: {error}",
                field=f"link.remote_cluster.{'tls' if isinstance(error, CertificateRefusedError) else 'sasl'}",
                reason=error.reason,
            ) from error
        except KafkaError as error:
            raise FailedPreconditionError(
                f"The remote cluster cannot be reached: {error}", field=_BOOTSTRAP, reason=error.reason
            ) from error
        finally:
            cluster.close()
        return remote.model_copy(update={"cluster_id": metadata.cluster_id})

    async def try_credentials(self, link: Link) -> bool:
        """Try the credentials that a link has already, and return whether the remote cluster has responded.

        Existing connections outlive a password, so the link may seem to work. A cluster that does not respond is no
        error, because nothing changes.

        Raises:
            FailedPreconditionError: The cluster refuses the credentials.
        """
        try:
            await self.with_cluster_id(link)
        except FailedPreconditionError as error:
            if isinstance(error.__cause__, AuthenticationFailedError):
                raise
        except KafkaError as error:
            log.info("the credentials of link %s were not tried: %s", link.name, error)
        else:
            return True
        return False

    async def _check_is_another(self, remote: Cluster) -> None:
        is_local = await is_local_cluster(self._local, remote, self._state_topic)
        if is_local is None:
            raise SameClusterError(f"The remote cluster may be the local cluster: {HOW_TO_TELL}.", side=Side.REMOTE)
        if is_local:
            raise SameClusterError(
                "The remote cluster is the local cluster, so each mirror topic would have the name of its source. Use other "
                "bootstrap servers, or set `topic_prefix`.",
                side=Side.REMOTE,
            )


async def _require_a_broker(remote: Cluster, metadata: Metadata) -> None:
    """Raise FailedPreconditionError if no broker is reachable at its advertised address."""
    nodes = advertised(metadata)
    errors = await reach_all(remote, nodes, until_first=True)
    if all(errors.values()):
        raise FailedPreconditionError(
            "The remote cluster responds, but none of its brokers is reachable at its advertised address: "
            f"{' '.join(unreached(nodes, errors))} {HOW_TO_ADVERTISE}",
            field=_BOOTSTRAP,
            reason="ADVERTISED_LISTENER_UNREACHABLE",
        )


async def new_producer_id(link: Link) -> int:
    """Return a new producer id of the remote cluster of a link.

    Raises:
        KafkaError: The cluster does not respond, or rejects the request.
    """
    cluster = open_remote(link.remote, link.config, _CONNECT_SECONDS)
    try:
        return await init_producer_id(cluster)
    finally:
        cluster.close()
