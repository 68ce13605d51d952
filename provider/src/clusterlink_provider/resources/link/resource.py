"""The resource `clusterlink_link`."""

import time
import uuid
from collections.abc import Iterable
from dataclasses import replace

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError, try_read
from clusterlink_provider.framework import cty, planning
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ApplyContext, PlanContext, StateContext
from clusterlink_provider.resources import drift, identities, operators, problems, saved_plans
from clusterlink_provider.resources.durations import timeout
from clusterlink_provider.resources.failover import fail_over_link
from clusterlink_provider.resources.late_arrivals import when_arrived
from clusterlink_provider.resources.link import convert, destroy_plan, plan, recovery_plan, security_rules, sync_rules
from clusterlink_provider.resources.link.known_topics import forget_topics, remember_topics, unplanned_topics
from clusterlink_provider.resources.link.schema import SCHEMA
from clusterlink_provider.resources.session import Session, require
from clusterlink_provider.resources.texts import some_of

# The engine's error code if a link cannot be deleted yet.
_HAS_MIRROR_TOPICS = "LINK_HAS_MIRROR_TOPICS"
_LOOK_SECONDS = 0.5


class LinkResource(identities.Importable):
    """Reading, planning and changing links."""

    type_name = "clusterlink_link"
    schema = SCHEMA
    identity = identities.LINK
    expected_id = "the name of a link"

    def validate(self, config: Object, diagnostics: Diagnostics) -> None:
        """Check the rules between attributes."""
        security_rules.validate(config, diagnostics)
        sync_rules.validate(config, diagnostics)

    def record_existing(self, session: Session, state: Object) -> None:
        """Record that Terraform's state contains the link."""
        session.link_names.add(state)

    def read(self, context: StateContext[Session]) -> None:
        """Update the state from the engine."""
        session, state = require(context), context.state
        if state is None:
            return
        link = session.read_link(state["name"])
        if link is None:
            context.state = None
        else:
            _require_same_link(context, state, link)
            context.state = convert.from_message(link, planning.fill_defaults(SCHEMA, state))
            drift.record(context, SCHEMA, state)
            # Only drift needs it. Otherwise the apply of a mirror topic would make the state of its link outdated.
            has_drift = bool(drift.paths(context.private))
            operators.store_moved(context, lambda: has_drift and recovery_plan.has_moved_topics(session, link.name))
            problems.record(context, link.name, is_link=True)

    def plan(self, context: PlanContext[Session]) -> None:
        """Check the plan."""
        plan.plan(context)
        remember_topics(context)
        if context.prior is not None:
            problems.check(context, SCHEMA, context.prior["name"])

    def create(self, context: ApplyContext[Session]) -> None:
        """Create the link. If the response was lost, keep the link in the state, because it may exist."""
        session, planned = require(context), context.planned
        seconds = timeout(planned, "create")
        message = convert.to_message(planned, context.config)
        token, replaced = str(uuid.uuid4()), context.private.pop(plan.REPLACES, "")
        context.private.clear()  # Terraform passes on the private data of a replaced link.
        plan.remember_offset_sync(context.private, context.config)
        try:
            link = when_arrived(
                session,
                lambda left: session.client.create_link(message, token=token, seconds=left, replaces=replaced),
                seconds,
            )
            _warn_of_registries(context.diagnostics, link.consequences)
        except EngineError as error:
            if not error.changed_nothing:
                # If the engine does not respond now, keep the link in the state. The next refresh
                # shows whether it exists.
                found = try_read(lambda: session.client.get_link(message.name), message)
                context.state = found and cty.without_unknown(convert.from_message(found, planned))
            raise
        context.state = convert.from_message(link, planned)
        if link.paused != planned["paused"]:
            link = session.client.set_link_paused(link.name, planned["paused"], seconds=seconds)
            context.state = convert.from_message(link, planned)
        session.links.record_apply(link.name)

    def update(self, context: ApplyContext[Session]) -> None:
        """Update the changed fields. After an error, read the state from the engine."""
        session, planned, prior = require(context), context.planned, context.prior or {}
        forget_topics(context.private)
        seconds = timeout(planned, "update")
        message = convert.to_message(planned, context.config)
        mask = convert.changed_fields(prior, planned)
        if (found := session.client.get_link(message.name)) is not None:
            present = convert.from_message(found, prior)
            changes = saved_plans.overwritten(context, present, (tuple(field.split(".")) for field in mask))
            saved_plans.refuse_if(context, [*saved_plans.differing(context, present, ["link_id"]), *changes])
        try:
            if mask:
                updated = when_arrived(
                    session, lambda left: session.client.update_link(message, mask, seconds=left), seconds
                )
                _warn_of_registries(context.diagnostics, updated.consequences)
            if prior.get("paused") != planned["paused"]:
                session.client.set_link_paused(message.name, planned["paused"], seconds=seconds)
        except EngineError:
            link = try_read(lambda: session.client.get_link(message.name))
            if link is not None:
                context.state = convert.from_message(link, prior)
            raise
        link = session.client.get_link(message.name)
        if link is None:
            context.state = None
            raise DiagnosticError.of(
                "Link was deleted",
                f"Another client deleted the link {message.name} during apply. Plan again to re-create it.",
            )
        context.state = convert.from_message(link, planned)
        drift.hide_later_changes(context, SCHEMA)
        drift.clear(context.private)
        plan.remember_offset_sync(context.private, context.config)
        problems.forget(context.private)
        if not drift.paths(context.private):
            operators.forget_moved(context.private)
        session.links.record_apply(link.name)

    def delete(self, context: ApplyContext[Session]) -> None:
        """Delete the link. First fail over or detach its live mirror topics, if `on_destroy` says so."""
        session, prior = require(context), context.prior or {}
        name, seconds = prior["name"], timeout(prior, "delete")
        deadline, detach = time.monotonic() + seconds, prior.get("on_destroy") == "DETACH"
        if (found := session.client.get_link(name)) is not None:
            changes = saved_plans.differing(
                context, convert.from_message(found, prior), ["link_id", "deletion_protection"]
            )
            saved_plans.refuse_if(context, changes)
        _wait_until_empty(session, prior, deadline)
        saved_plans.refuse_if(context, unplanned_topics(context, session.client.list_mirror_topics(name)))
        # The engine would refuse only after the failover, which cannot be undone.
        if prior.get("on_destroy") == "FAILOVER" and (
            routes := [route.name for route in session.client.list_routes() if route.link == name]
        ):
            raise DiagnosticError.of(
                "Link with routes cannot be deleted",
                f"The link {name} has routes ({some_of(routes)}), so no mirror topic was failed over. Destroy the routes "
                "first.",
            )
        while True:
            if prior.get("on_destroy") == "FAILOVER":
                fail_over_link(session, name, deadline)
            try:
                deleted = session.client.delete_link(name, seconds=max(deadline - time.monotonic(), 1.0), detach=detach)
                _warn_of_registries(context.diagnostics, deleted.consequences if deleted else ())
                break
            except EngineError as error:
                # The link may have created another mirror topic automatically.
                may_fail_over = prior.get("on_destroy") == "FAILOVER" and error.reason == _HAS_MIRROR_TOPICS
                if error.reason == _HAS_MIRROR_TOPICS and not may_fail_over:
                    raise DiagnosticError(_with_advice(error.diagnostics)) from error
                if not may_fail_over or time.monotonic() > deadline or session.client.wait(0):
                    raise
        session.links.record_deletion(name)
        context.state = None


def _require_same_link(context: StateContext[Session], state: Object, link: v1.Link) -> None:
    """Refuse another link of the same name if the state does not know its cluster, because the endpoint may be wrong."""
    if not context.knows_place and state.get("link_id") not in (None, link.link_id):
        raise DiagnosticError.of(
            "Link is not the one in the state",
            f"The link {link.name} of the engine at {require(context).client.endpoint} has another link_id than the state. "
            "Check the provider's endpoint. If the link was created again, run `terraform state rm ADDRESS`, and import it.",
        )


def _wait_until_empty(session: Session, link: Object, deadline: float) -> None:
    """Wait while this run destroys routes or mirror topics that would keep the engine from deleting a link."""
    name, disposal = link["name"], link.get("on_destroy") or "REFUSE"

    def is_empty() -> bool:
        routes = [route for route in session.client.list_routes() if route.link == name]
        if not (routes or destroy_plan.obstacles(session.client.list_mirror_topics(name), disposal)):
            return True
        return time.monotonic() > deadline or session.client.wait(_LOOK_SECONDS)

    try_read(
        lambda: destroy_plan.wait_for_dependents(session, is_empty)
    )  # The deletion reports an error of the engine.


def _with_advice(refusal: Diagnostics) -> Diagnostics:
    """Add what helps in Terraform, because the engine's advice is for mirror topics that Terraform does not manage."""
    advice = (
        "Do not delete mirror topics that Terraform manages with a command. Remove their resources, or put the `link_id` of "
        "the link into their `replace_triggered_by` if the link is replaced."
    )
    return Diagnostics([replace(item, detail=f"{item.detail}\n\n{advice}") for item in refusal])


def _warn_of_registries(diagnostics: Diagnostics, consequences: Iterable[v1.Consequence]) -> None:
    """Show what only an apply finds out. The plan has shown the other consequences."""
    for consequence in consequences:
        if consequence.code == "SCHEMA_REGISTRY":
            diagnostics.warning("Schema registry needs attention", consequence.text)
