"""The action `clusterlink_route_failover`."""

from collections.abc import Iterator

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics, sentence
from clusterlink_provider.framework.paths import Path
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ActionContext, Context
from clusterlink_provider.framework.schema import Schema, optional, required
from clusterlink_provider.resources import validators
from clusterlink_provider.resources.actions.running import ActionRun, WithoutRules, timeout_attribute
from clusterlink_provider.resources.route import switchover
from clusterlink_provider.resources.session import Session


def _no_null_names(value: cty.Value, path: Path, diagnostics: Diagnostics) -> None:
    if None in value:
        diagnostics.error("Missing value", "The name of a gateway is null. Set a name, or remove the element.", path)


class RouteFailoverAction(WithoutRules):
    """Move of the running clients of a route off the remote cluster, which is lost."""

    type_name = "clusterlink_route_failover"
    schema = Schema(
        description="Moves the running clients of a route to the local cluster without the remote one, and fails its mirror "
        "topics over. Records that these lack are lost. A route that is there already is not changed. Afterwards, a plan "
        "fails until the configuration has the new side and the new states, and prints these lines.",
        attributes={
            "route": required("Name of the route.", cty.STRING, validators.legal_name),
            "dead_gateways": optional(
                "Silent gateways that are known to be dead. They are removed from the route.",
                cty.set_of(cty.STRING),
                _no_null_names,
            ),
            "skip_offsets": optional(
                "If the loss is unknown, each partition skips this many further offsets, so that none is used twice. "
                "Default `0`.",
                cty.NUMBER,
                validators.at_least(0),
            ),
            "timeout": timeout_attribute(
                switchover.DEFAULT_TIMEOUT,
                "Longest time to wait for the end of the failover. The engine continues afterwards.",
            ),
        },
    )

    def plan(self, context: Context[Session], config: Object) -> None:
        """Show what the failover would lose. A refusal is only a warning, because its cause may be gone at the apply."""
        if context.session is None or not all(map(cty.is_wholly_known, config.values())):
            return
        client, wanted = context.session.client, _request(config)
        try:
            response = client.fail_route_over(wanted, seconds=switchover.PREVIEW_SECONDS, validate_only=True)
        except EngineError as error:
            context.diagnostics.warning("Failover of the route would fail", sentence(error.message))
            return
        if response.HasField("expected_loss"):
            context.diagnostics.warning(
                "Clients leave the remote cluster",
                f"{response.source_text} Apply moves the clients of the route {wanted.name} to the LOCAL cluster. "
                f"{response.expected_loss.summary}".lstrip(),
            )

    def invoke(self, context: ActionContext[Session], config: Object) -> Iterator[str]:
        """Run the failover, and wait for its end."""
        run, wanted = ActionRun(context, config, switchover.DEFAULT_TIMEOUT), _request(config)
        if run.is_interrupted:
            raise DiagnosticError.of(
                "Failover was not started",
                f"Apply was interrupted, so the clients of the route {wanted.name} were not moved.",
            )
        response = run.session.client.fail_route_over(wanted, seconds=run.seconds)
        ended = (yield from switchover.follow(run, response.route)).switchover
        if ended.is_failover and ended.warnings:
            listed = "\n".join(f"- {text}" for text in ended.warnings)
            context.diagnostics.warning("Failover has completed with warnings", listed)
        yield f"The route {wanted.name} leads to the LOCAL cluster. {ended.loss.summary}".rstrip()


def _request(config: Object) -> v1.FailoverRouteRequest:
    return v1.FailoverRouteRequest(
        name=config["route"],
        dead_gateways=sorted(config["dead_gateways"] or ()),
        skip_offsets=int(config["skip_offsets"] or 0),
    )
