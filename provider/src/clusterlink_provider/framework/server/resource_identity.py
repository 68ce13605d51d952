"""GetResourceIdentitySchemas, UpgradeResourceIdentity, and the identities in other responses."""

from typing import Any

from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert, cty
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import Resource
from clusterlink_provider.framework.server.core import Core
from clusterlink_provider.framework.server.upgrade_resource_state import upgrade_stored

_PLACE = "place"  # Key in the private data.


def get_identity_schemas(
    core: Core[Any], _request: pb.GetResourceIdentitySchemas.Request
) -> pb.GetResourceIdentitySchemas.Response:
    """Return the identity schema of each resource type."""
    return pb.GetResourceIdentitySchemas.Response(
        identity_schemas={name: convert.identity_schema_to_pb(item.identity) for name, item in core.resources.items()}
    )


def upgrade_identity(
    core: Core[Any], request: pb.UpgradeResourceIdentity.Request
) -> pb.UpgradeResourceIdentity.Response:
    """Convert a stored identity to the current schema."""
    identity = core.resources[request.type_name].identity
    found = upgrade_stored(
        *("identity", request.type_name, request.version, request.raw_identity), identity.type, identity.upgraders
    )
    return pb.UpgradeResourceIdentity.Response(upgraded_identity=convert.identity_to_pb(identity, found))


def identify(resource: Resource[Any], session: Any, state: Object | None) -> pb.ResourceIdentityData | None:
    """Return the identity of an object, or None if the object does not exist or is not fully known."""
    if state is None or session is None:
        return None
    found = resource.identify(session, state)
    is_complete = cty.is_wholly_known(found) and None not in found.values()
    return convert.identity_to_pb(resource.identity, found) if is_complete else None


def remember_place(resource: Resource[Any], session: Any, private: dict[str, Any]) -> None:
    """Store the parts of an identity that come from the provider. Terraform stores identities only from 1.12 on."""
    if session is not None:
        private[_PLACE] = {name: value for name, value in resource.identify(session, {}).items() if value is not None}


def knows_place(private: dict[str, Any]) -> bool:
    """Return whether `remember_place` was called for a state."""
    return _PLACE in private


def require_same_identity(
    resource: Resource[Any],
    session: Any,
    state: Object,
    private: dict[str, Any],
    stored: pb.ResourceIdentityData | None = None,
) -> None:
    """Check that the stored identity matches the object that the provider would read or change.

    Raises:
        DiagnosticError: The provider is connected to another cluster, so it would use another
            object.
    """
    if session is None:
        return
    before = {**private.get(_PLACE, {}), **((stored and convert.identity_from_pb(resource.identity, stored)) or {})}
    now = resource.identify(session, state)
    for name in (name for name, value in before.items() if value is not None and value != now.get(name)):
        raise DiagnosticError.of(
            "Identity does not match",
            f'The state of this {resource.type_name} was written with {name} = "{before[name]}", but the provider now uses '
            f'"{now.get(name)}". Nothing was read or changed. Check the provider\'s configuration. To create the object here, '
            "first remove it from the state with `terraform state rm`.",
        )
