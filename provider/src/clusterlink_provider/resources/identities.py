"""The identities of links, mirror topics and routes: the id of the local cluster, and the names there."""

from typing import Final

from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.identity import Identity, IdentityAttribute
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.resources.session import Session

_CLUSTER: Final = IdentityAttribute(
    "Id of the engine's local cluster. Default: the local cluster of the provider's engine.",
    required=False,
)
LINK: Final = Identity(attributes={"cluster_id": _CLUSTER, "name": IdentityAttribute("Name of the link.")})
MIRROR_TOPIC: Final = Identity(
    attributes={
        "cluster_id": _CLUSTER,
        "link": IdentityAttribute("Name of the link."),
        "name": IdentityAttribute("Name of the mirror topic."),
    }
)
ROUTE: Final = Identity(attributes={"cluster_id": _CLUSTER, "name": IdentityAttribute("Name of the route.")})


def identify(identity: Identity, session: Session, state: Object) -> Object:
    """Return the identity of a link, a mirror topic or a route."""
    return {**{name: state.get(name) for name in identity.attributes}, "cluster_id": session.engine.local_cluster_id}


def check_cluster(session: Session, identity: Object, diagnostics: Diagnostics) -> None:
    """Report an identity whose cluster is not the engine's local cluster."""
    wanted, found = identity["cluster_id"], session.engine.local_cluster_id
    if wanted not in (None, found):
        diagnostics.error(
            "Identity of another cluster",
            f"The identity names the cluster {wanted}, but the engine at {session.client.endpoint} belongs to the cluster "
            f"{found}. Use the provider configuration for the engine of {wanted}, or omit cluster_id.",
        )
