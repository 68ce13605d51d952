"""What a routine apply must not do to a mirror topic, because a failback or a route needs it."""

from clusterlink_provider.framework import planning
from clusterlink_provider.framework.planning import Object, is_known
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources import drift, operators, recovery
from clusterlink_provider.resources.mirror_topic import convert, destroy_plan, last_applied, retention
from clusterlink_provider.resources.mirror_topic.convert import FAILED, FINAL
from clusterlink_provider.resources.mirror_topic.schema import SCHEMA
from clusterlink_provider.resources.session import Planned, Session


def check_drift(context: PlanContext[Session], session: Session, prior: Object, planned: Object) -> bool:
    """Report an error if the plan undoes a step of a disaster recovery, and return whether it does not.

    `stop_history` prevents a second failover or promote.
    """
    if session.has_operators:
        _leave_to_operators(context, session, prior, planned)
        planned = context.planned or planned

    def is_protected(path: str) -> bool:
        if path == "retention_ms" and operators.have_moved(context):
            return retention.may_shorten(
                prior, planned
            )  # A failover must not cause an update that records an older change.
        if path == "retention_ms" and retention.was_lengthened(context.private, prior):
            return True
        pauses = (path, prior["status"], planned["status"]) == ("status", "ACTIVE", "PAUSED")
        if not (pauses or path in ("source_topic", "retention_ms")):
            return False
        topic = session.read_mirror_topic(prior["name"], prior["link"])
        return topic is not None and convert.has_moved(topic)

    return drift.check(context, SCHEMA, "mirror topic", is_protected)


def is_left_to_operators(session: Session | None, config: Object) -> bool:
    """Return whether operators decide if the topic is a mirror, because the configuration asks for no stop."""
    return operators.are_in_charge(session) and config.get("status") in (None, "ACTIVE", "PAUSED")


def _leave_to_operators(context: PlanContext[Session], session: Session, prior: Object, planned: Object) -> None:
    found, wanted, has_moved = prior["status"], planned["status"], operators.have_moved(context)
    is_paused_or_resumed = has_moved and found != FAILED and last_applied.has_status(context.private, wanted)
    is_theirs = found != wanted and (found in FINAL or is_paused_or_resumed)
    if is_theirs and is_left_to_operators(session, context.config) and not context.replace:
        context.planned = planning.with_prior_values(SCHEMA, prior, planned, context.config, [("status",)])
        operators.warn(context, prior["link"])
    drift.keep(context, SCHEMA, prior["link"], lambda path: has_moved and path == "retention_ms")


def warn_of_replaced_link(context: PlanContext[Session], session: Session, prior: Object) -> None:
    """Warn if `-replace` replaces the link of a live mirror topic. Terraform would drop a warning of the link itself."""
    if prior["status"] not in FINAL and session.link_names.planned(prior["link"]) is Planned.FORCED_REPLACEMENT:
        context.diagnostics.warning(
            "Replaced link has live mirror topics",
            f"The plan replaces the link {prior['link']}, and {prior['id']} is live. Unless the plan replaces it too, apply "
            'will fail, or fail it over if the link has on_destroy = "FAILOVER". To replace it with the link, put the '
            "`link_id` of the link into `replace_triggered_by` in its lifecycle block.",
            ("link",),
        )


def check_forced_replacement(context: PlanContext[Session], session: Session, planned: Object) -> None:
    """Check the create of a mirror topic that the state has. Terraform shows only errors of it, unless it is tainted."""
    name = planned["name"]
    if not is_known(name) or (state := session.mirror_names.state_of(name)) is None:
        return
    first = session.mirror_names.planned(name)
    # During apply, the old mirror topic is gone by now.
    if first is Planned.REPLACEMENT or (topic := session.client.get_mirror_topic(name, state["link"])) is None:
        return
    state = convert.from_message(topic, state)
    if state["deleted_on_destroy"] or state["deletion_protection"]:
        destroy_plan.check(context, state)
    else:
        destroy_plan.refuse_if_in_use(context, state)
    is_triggered = session.link_names.planned(state["link"]) is Planned.UPDATE
    if convert.has_moved(topic) and (first is None or is_triggered):
        advice = recovery.UNTAINT_ADVICE if first is None else recovery.TRIGGER_ADVICE
        recovery.refuse_unasked_replacement(context, f"the mirror topic {state['id']}", advice)
