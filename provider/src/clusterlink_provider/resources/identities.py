"""The identities of links, mirror topics and routes: the id of the local cluster, and the names there. Import uses them."""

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


class Importable:
    """Part of a resource whose import id consists of the names in its identity, with "/" between them.

    Attributes:
        identity: Identity of the resource.
        expected_id: Description of an import id, for an error.
    """

    identity: Identity
    expected_id: str

    def import_state(self, identifier: str, diagnostics: Diagnostics) -> Object:
        """Return the names in an import id."""
        names = identifier.split("/")
        if len(names) != len(self._attributes) or not all(names):
            diagnostics.error("Invalid import id", f'Expected {self.expected_id}, got "{identifier}".')
        return {"id": identifier, **dict(zip(self._attributes, names, strict=False))}

    def import_identity(self, session: Session, identity: Object, diagnostics: Diagnostics) -> Object:
        """Return the names in an identity on the local cluster."""
        _check_cluster(session, identity, diagnostics)
        return self.import_state("/".join(identity[name] or "" for name in self._attributes), diagnostics)

    def identify(self, session: Session, state: Object) -> Object:
        """Return the cluster id and the names."""
        return {"cluster_id": session.engine.local_cluster_id, **{name: state.get(name) for name in self._attributes}}

    def chosen(self, session: Session | None, state: Object) -> Object:  # noqa: ARG002 - for subclasses
        """Return nothing, because the object keeps all computed values."""
        return {}

    @property
    def _attributes(self) -> list[str]:
        return [name for name in self.identity.attributes if name != "cluster_id"]


def _check_cluster(session: Session, identity: Object, diagnostics: Diagnostics) -> None:
    """Report an identity whose cluster is not the engine's local cluster."""
    wanted, found = identity["cluster_id"], session.engine.local_cluster_id
    if wanted not in (None, found):
        diagnostics.error(
            "Identity of another cluster",
            f"The identity names the cluster {wanted}, but the engine at {session.client.endpoint} belongs to the cluster "
            f"{found}. Use the provider configuration for the engine of {wanted}, or omit cluster_id.",
        )
