"""The errors of plans that would destroy what a failback or a route with gateways needs, or what is protected."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_client import READ_SECONDS
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework.diagnostics import sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import some_of

_HAS_CLIENTS: Final = "ROUTE_HAS_CLIENTS"

UNTAINT_ADVICE: Final = (
    "If the resource is tainted, run `terraform untaint ADDRESS`. If it was renamed, add a `moved` block."
)
TRIGGER_ADVICE: Final = (
    "If `replace_triggered_by` refers to a whole link, each update of the link triggers it, so refer to its `link_id`."
)


def refuse_unasked_replacement(context: PlanContext[Session], what: str, advice: str) -> None:
    """Report an error for a replacement that neither an edit nor `-replace` has asked for."""
    context.diagnostics.error(
        "Replacement would prevent a failback",
        f"The plan replaces {what}, although its configuration does not require that. The engine would forget the failover, "
        f"promote or reverse, which a failback needs. {advice} To replace it on purpose, use -replace afterwards.",
    )


def refuse_destroy_if_protected(context: PlanContext[Session], what: str, state: Object) -> None:
    """Report an error for deletion protection. The engine would refuse only after apply has destroyed other objects."""
    if state.get("deletion_protection"):
        context.diagnostics.error(
            "Object has deletion protection",
            f"The {what} {state['id']} can be neither destroyed nor replaced. To allow that, keep its resource, and first "
            "apply deletion_protection = false in a run of its own.",
        )


def refuse_destroy_of_route(context: PlanContext[Session], route: v1.Route, advice: str = "") -> None:
    """Report an error if a route has gateways. The engine would refuse only after apply has destroyed other objects."""
    if names := [gateway.name for gateway in route.gateways]:
        context.diagnostics.error(
            "Route has gateways",
            f"The gateways of the route {route.name} ({some_of(names)}) are its clients' only "
            f"way to Kafka, so neither the route nor its link {route.link} can be destroyed or replaced. Stop the gateways "
            f"first. If they are dead, run `clusterlink route delete {route.name} --force`. {advice}".strip(),
        )


def refuse_end_of_mirroring(
    context: PlanContext[Session], session: Session, request: v1.ChangeMirrorTopicsRequest
) -> None:
    """Report an error if the engine would refuse to delete or promote a mirror topic because a route uses it."""
    request.validate_only = True
    try:
        if not any(route.gateways for route in session.routes_of(request.link)):
            return
        response = session.client.change_mirror_topics(request, seconds=READ_SECONDS, retry=False)
        refusals = [(result.reason, result.message) for result in response.results]
    except EngineError as error:
        refusals = [(error.reason, error.message)]  # Apply reports all other errors.
    for message in (message for reason, message in refusals if reason == _HAS_CLIENTS):
        context.diagnostics.error(
            "Mirror topic is in use by a route",
            f"{request.link}/{request.names[0]}: {sentence(message)} Terraform never forces this, and a change of the "
            "route's `topics` must be applied in a run of its own. To move the clients, change `active` of the route.",
        )
