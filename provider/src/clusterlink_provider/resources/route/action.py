"""The action `clusterlink_switchover`."""

from collections.abc import Iterator

from clusterlink_provider.framework import cty
from clusterlink_provider.framework.planning import Object, is_known
from clusterlink_provider.framework.provider import ActionContext, Context
from clusterlink_provider.framework.schema import Schema, optional, required
from clusterlink_provider.resources import validators
from clusterlink_provider.resources.actions.running import ActionRun, WithoutRules, timeout_attribute
from clusterlink_provider.resources.route import switchover
from clusterlink_provider.resources.session import Session


class SwitchoverAction(WithoutRules):
    """Move of the running clients of a route to the other cluster."""

    type_name = "clusterlink_switchover"
    schema = Schema(
        description="Holds the writes of a route briefly. Moves its running clients to the other cluster, and reverses "
        "its mirror topics. A route that is there already is not changed. Omit `active` in the `clusterlink_route`, or the "
        "next plan fails until it has the new side.",
        attributes={
            "route": required("Name of the route.", cty.STRING, validators.legal_name),
            "to": required(
                "Cluster of the link that the clients use afterwards: `REMOTE` or `LOCAL`.",
                cty.STRING,
                switchover.valid_side,
            ),
            "max_pause": optional(
                f"{switchover.MAX_PAUSE} Default: that of the route.", cty.STRING, switchover.valid_pause
            ),
            "accept_risks": optional(switchover.ACCEPT_RISKS, cty.BOOL),
            "timeout": timeout_attribute(
                switchover.DEFAULT_TIMEOUT,
                "Longest time to wait for the end of the switchover. The engine continues afterwards.",
            ),
        },
    )

    def plan(self, context: Context[Session], config: Object) -> None:
        """Show the checks of the switchover."""
        if context.session is None:
            return
        if is_known(config["route"]) and is_known(config["to"]):
            wanted = switchover.request(config["route"], config["to"], config)
            switchover.preview(context.session.client, wanted, context.diagnostics)

    def invoke(self, context: ActionContext[Session], config: Object) -> Iterator[str]:
        """Run the switchover, and wait for its end."""
        wanted = switchover.request(config["route"], config["to"], config)
        yield from switchover.perform(
            ActionRun(context, config, switchover.DEFAULT_TIMEOUT), wanted, context.diagnostics
        )
