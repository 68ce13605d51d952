"""The checks of mirror topics during plan.

The engine has the same rules, but reports errors only during apply.
"""

from typing import Final

import grpc

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError, with_command
from clusterlink_provider.framework import cty, planning
from clusterlink_provider.framework.cty import UNKNOWN, Unknown
from clusterlink_provider.framework.diagnostics import DiagnosticError, sentence
from clusterlink_provider.framework.planning import Object, is_known
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources import late_arrivals, operators, problems
from clusterlink_provider.resources.mirror_topic import (
    convert,
    destroy_plan,
    failure,
    last_applied,
    naming,
    postponed,
    recovery_plan,
    retention,
    source_wait,
    stop_history,
    stop_plan,
    vanished,
)
from clusterlink_provider.resources.mirror_topic.convert import FAILED, FINAL, REVERSED
from clusterlink_provider.resources.mirror_topic.schema import SCHEMA
from clusterlink_provider.resources.mirror_topic.stopping import permanent_stop
from clusterlink_provider.resources.recreation import SET_ASIDE_ADVICE, warn_if_recreated
from clusterlink_provider.resources.session import Session, running

# Limit for each new mirror topic, so that a plan is quick even if the source is unavailable.
_CHECK_SECONDS: Final = 3.0

# The engine's error codes if a topic exists with another number of replicas than wanted.
_REPLICA_REASONS: Final = frozenset({"REASSIGNMENT_NEEDED", "TOO_FEW_BROKERS"})


def plan(context: PlanContext[Session]) -> None:
    """Check a planned create, update or destroy."""
    with running(context):
        _plan(context)
    _merge_warnings(context)
    if context.prior is not None:
        problems.check(context, SCHEMA, context.prior["link"])


def _merge_warnings(context: PlanContext[Session]) -> None:
    """Show a warning once for all mirror topics that have it. Only a call whose warnings Terraform shows may do that."""
    session, prior, planned = context.session, context.prior, context.planned
    if session is None or context.diagnostics.has_errors or (context.is_destroying and planned is not None):
        return
    topic = prior or planned or {}
    names = [name for name in (topic["name"], topic["source_topic"]) if is_known(name)]
    if context.replace and planned is not None:
        session.replacing_sources.add(planned["source_topic"])
    is_second_call = prior is None and (
        topic["source_topic"] in session.replacing_sources or any(map(session.mirror_names.contains, names[:1]))
    )
    if names and not is_second_call:
        session.equal_warnings.merge(context.diagnostics, str(topic["link"]), names)


def _plan(context: PlanContext[Session]) -> None:
    prior, planned, session = context.prior, context.planned, context.session
    if prior is not None and vanished.is_missing(prior):
        vanished.plan(context, prior)
        return
    if prior is not None and postponed.is_postponed(prior):
        if session is not None and planned is not None:
            naming.plan(context, session, planned)
        postponed.plan(context, prior)
        return
    if session and prior and planned and not recovery_plan.check_drift(context, session, prior, planned):
        return
    _plan_change(context)
    if context.planned is not None:
        destroy_plan.plan_deleted_topic(prior, context.planned)


def _plan_change(context: PlanContext[Session]) -> None:
    prior, planned, session = context.prior, context.planned, context.session
    if planned is not None and session is not None:
        naming.plan(context, session, planned)
    if prior is not None and (planned is None or context.replace):
        destroy_plan.check(context, prior)
    if session is not None:
        warn_if_recreated(context, session.planned_mirrors, "mirror topic")
        session.mirror_names.record_change(context)
    if planned is None:
        return
    _plan_status(context, planned)
    if planned["status"] not in FINAL:
        retention.check(context.diagnostics, prior or {}, planned)
    if session is None or context.replace:
        return
    if prior is not None:
        recovery_plan.warn_of_replaced_link(context, session, prior)
    elif not context.is_applied:
        recovery_plan.check_forced_replacement(context, session, planned)
    if context.diagnostics.has_errors:
        return
    if prior is not None:
        _validate_update(context, session, planned, prior)
    else:
        _check_create(context, session, planned)


def _plan_status(context: PlanContext[Session], planned: Object) -> None:
    """Check a change of the status.

    A change that the configuration newly asks for is an error if it is impossible. If the mirror
    topic changed instead, it is a warning, so that the change of an operator blocks no workspace.
    """
    wanted, prior = planned["status"], context.prior
    if prior is not None and not context.replace and last_applied.may_rebuild(prior, planned):
        # The source topic may have been re-created, so these values may change.
        planned |= {"partitions": UNKNOWN, "source_topic_id": UNKNOWN}
    if isinstance(wanted, Unknown):
        return
    if prior is None or context.replace:
        _check_first_status(context, planned, wanted)
        return
    found = prior["status"]
    if wanted == FAILED:
        _plan_accepted_failure(context, planned, prior)
    elif found in FINAL and recovery_plan.is_left_to_operators(context.session, context.config):
        return
    elif found in FINAL:
        is_pending = prior.get("observed_status") == stop_plan.PENDING
        may_fail_over = is_pending and (found, wanted) == ("PROMOTED", "FAILED_OVER")
        if wanted != found and not may_fail_over:
            _report_impossible(
                context, wanted, "Mirror topic is permanently stopped", permanent_stop(prior, found, wanted)
            )
        else:
            stop_plan.check_running_stop(context, prior, planned)
    elif wanted in FINAL:
        _plan_stop(context, prior, planned)
    elif found == FAILED:
        _plan_failed(context, prior, planned)
    elif stop_history.is_mirror_again(context.private, found) and not _never_stops(context):
        # Plan a change, because only an apply can clear the stored stop. Otherwise the next
        # failover in the configuration would be ignored.
        context.planned = planning.reset_computed(SCHEMA, prior, planned, context.config)
        context.diagnostics.warning(
            stop_history.TITLE,
            f"{stop_history.explanation(context.private, prior)} Apply records this, so that the mirror topic can be promoted "
            "or failed over again.",
            ("status",),
        )


def _never_stops(context: PlanContext[Session]) -> bool:
    """Return whether only operators stop the mirror topic, so that the end of their stop needs no apply."""
    return operators.are_in_charge(context.session) and context.config.get("status") is None


def _check_first_status(context: PlanContext[Session], planned: Object, wanted: str) -> None:
    """Report a status that a new mirror topic cannot have.

    It is only a warning if the mirror topic was stopped and then deleted, and its topic kept. Terraform also plans the
    configuration before a destroy, and must not refuse a destroy that is repeated.
    """
    refusal = first_status_refusal(wanted)
    if refusal is None:
        return
    title, why = refusal
    is_managed, exists = _is_there(context.session, planned)
    if exists and not is_managed and not context.replace:
        return  # It must be imported, as the check of the create says.
    if not context.replace and not exists and _is_left_over(context, planned):
        context.diagnostics.warning(title, f"{why} Apply will refuse to create it.", ("status",))
    else:
        context.diagnostics.error(title, why, ("status",))


def first_status_refusal(wanted: str) -> tuple[str, str] | None:
    """Return title and text of the error if a new mirror topic cannot have this status, otherwise None."""
    if wanted in FINAL:
        return (
            "Mirror topic does not exist yet",
            f'A new mirror topic starts as ACTIVE or PAUSED. Create it first, then set status = "{wanted}". If it was '
            f"{wanted} and then deleted, remove the resource: the topic is a normal topic.",
        )
    if wanted == FAILED:
        return (
            "Mirror topic does not exist",
            'status = "FAILED" accepts the failure of an existing mirror topic. Set it to null to create a new one.',
        )
    return None


def _is_left_over(context: PlanContext[Session], planned: Object) -> bool:
    """Return whether a normal topic has the name of a mirror topic that does not exist."""
    session, link = context.session, planned["link"]
    if session is None or not _is_config_known(context) or not session.links.is_unchanged(link):
        return False
    try:
        _try_create(session, planned)
    except EngineError as error:
        return error.code is grpc.StatusCode.ALREADY_EXISTS and error.reason != naming.SOURCE_ALREADY_MIRRORED
    return False


def _is_there(session: Session | None, planned: Object) -> tuple[bool, bool]:
    """Return whether Terraform's state has the mirror topic, and whether the engine has it."""
    name, link = planned["name"], planned["link"]
    if session is None or not is_known(name) or not is_known(link):
        return False, False
    return session.mirror_names.contains(name), session.read_mirror_topic(name, link) is not None


def _report_impossible(context: PlanContext[Session], wanted: str, title: str, why: str) -> None:
    """Report an impossible status: as an error if it is new in the configuration, otherwise as a warning."""
    if last_applied.is_new_status(context.private, wanted):
        context.diagnostics.error(title, why, ("status",))
    else:
        context.diagnostics.warning(title, f"{why} Apply will refuse this change.", ("status",))


def _plan_accepted_failure(context: PlanContext[Session], planned: Object, prior: Object) -> None:
    """Keep the status. The configuration describes a failure, and does not ask for one."""
    found = prior["status"]
    if found == FAILED:
        context.diagnostics.warning(
            "Mirror topic has failed",
            f"{prior['id']} cannot continue: {sentence(str(prior.get('error')))} The configuration accepts this, as long as "
            f'it has status = "FAILED". {failure.advice(context.session, failure.problem_of(context.session, prior), planned)}',
            ("status",),
        )
        return
    context.diagnostics.warning(
        "Mirror topic has not failed",
        f'{prior["id"]} is {found}, so status = "FAILED" has no effect. Set it to null.',
        ("status",),
    )
    planned["status"] = found
    settings = [name for name, attribute in SCHEMA.attributes.items() if attribute.optional or attribute.required]
    if all(planned[name] == prior[name] for name in settings):
        context.planned = dict(prior)


def _plan_failed(context: PlanContext[Session], prior: Object, planned: Object) -> None:
    problem = failure.problem_of(context.session, prior)
    reason = sentence(problem.reason or str(prior.get("error")))
    if last_applied.will_repair(prior, planned):
        context.diagnostics.warning(
            f"Mirror topic {prior['id']} will be repaired",
            f"{prior['id']} has failed: {reason} Apply continues its failed partitions, and deletes nothing. Where they have "
            'other records than the source, the clusters differ until retention deletes them (on_failed = "REPAIR").',
            ("status",),
        )
        return
    if not last_applied.will_rebuild(prior, planned) or failure.is_protected(problem, planned):
        context.diagnostics.warning(
            "Mirror topic has failed",
            f"{prior['id']} cannot continue: {reason} Apply will refuse to change it. "
            f"{failure.advice(context.session, problem, planned)}",
            ("status",),
        )
        return
    # Terraform prints only the first warning with the same title, so the title has the subject.
    context.diagnostics.warning(
        f"Mirror topic {prior['id']} will be rebuilt",
        f"{prior['id']} has failed: {reason} Apply deletes {destroy_plan.mirror_of(context.session, prior)} with its data and "
        f'mirrors it again from the start (on_failed = "{planned["on_failed"]}").',
        ("status",),
    )
    _plan_copy(context, prior, prior.get("direction"))


def _plan_stop(context: PlanContext[Session], prior: Object, planned: Object) -> None:
    wanted = planned["status"]
    if wanted == "FAILED_OVER" and operators.are_in_charge(context.session):
        context.diagnostics.error(
            "Operators own the failover",
            f'The provider has {operators.SETTING}, so status = "FAILED_OVER" does not fail over {prior["id"]}. Set '
            "`status` to null. "
            f"To fail over, run `clusterlink failover {prior['link']}`, or the action clusterlink_failover.",
            ("status",),
        )
        return
    if stop_history.repeats_old_stop(context.private, prior["status"], wanted):
        context.diagnostics.error(stop_history.TITLE, stop_history.refusal(context.private, prior), ("status",))
        return
    if prior["status"] == FAILED and wanted == "PROMOTED":
        _report_impossible(
            context,
            wanted,
            "Failed mirror topic cannot be promoted",
            f"{prior['id']} will never have all records of its source: {sentence(str(prior.get('error')))} "
            f"{failure.advice(context.session, failure.problem_of(context.session, prior), planned)}",
        )
        return
    stop_plan.check_new_stop(context, prior, planned)


def _check_create(context: PlanContext[Session], session: Session, planned: Object) -> None:
    if _is_config_known(context) and (why := postponed.reason(session, planned)):
        postponed.warn(context.diagnostics, planned, why)
    elif not context.is_applied:
        _validate_create(context, session, planned)


def _validate_create(context: PlanContext[Session], session: Session, planned: Object) -> None:
    link = planned["link"]
    if isinstance(link, Unknown) or not _is_config_known(context):
        return
    if not session.links.is_unchanged(link):
        # The engine's current response would not help.
        if not session.links.is_applied(link):
            side = "local" if planned["initial_direction"] == REVERSED else "remote"
            context.diagnostics.warning(
                "Mirror topic not checked yet",
                f"The link {link} does not exist yet, or this run changes it. So the plan cannot check whether the topic "
                f"{planned['source_topic']} exists on the {side} cluster, and whether the mirror topic's name is free. Apply "
                "checks both.",
                ("link",),
            )
            # The replacement of a mirror topic usually continues its topic.
            if session.planned_copies.has_link(link) and not session.mirror_names.contains(planned["name"]):
                _plan_copy(context, planned, planned["initial_direction"])
        return
    try:
        found = _try_create(session, planned)
    except EngineError as error:
        _report_create_error(context, session, planned, error)
        return
    if not found.automatic:
        _plan_copy(context, planned, planned["initial_direction"])
        return
    text = f"The link has created {found.link}/{found.name} already. It keeps its records, and gets these values."
    context.diagnostics.warning("Automatic mirror topic is taken over", text, ("source_topic",))


def _plan_copy(context: PlanContext[Session], topic: Object, direction: object) -> None:
    if context.session is not None and not context.is_applied:
        context.session.planned_copies.add_topic(
            context.diagnostics, topic["link"], topic["source_topic"], is_reversed=direction == REVERSED
        )


def _try_create(session: Session, planned: Object) -> v1.MirrorTopic:
    """Return the mirror topic of a create, or raise EngineError if the engine would refuse it."""
    return session.client.create_mirror_topic(
        convert.to_message(planned),
        token="",
        seconds=_CHECK_SECONDS,
        validate_only=True,
        adopt=bool(planned.get("adopt")),
    )


def _report_create_error(context: PlanContext[Session], session: Session, planned: Object, error: EngineError) -> None:
    name = planned["name"]
    if error.is_unreachable:
        context.diagnostics.warning(
            "Source topic not checked",
            f"The engine could not check within {_CHECK_SECONDS:g} s whether {planned['source_topic']} can be mirrored: "
            f"{sentence(error.message or error.code.name)} Apply will try again.",
            ("source_topic",),
        )
        return
    if error.reason == late_arrivals.SOURCE_TOPIC_NOT_FOUND:
        is_remote = planned.get("initial_direction") != REVERSED
        hint = source_wait.suggestion(session, planned["link"], planned["source_topic"]) if is_remote else ""
        context.diagnostics.warning(
            "Source topic does not exist yet",
            f"{sentence(error.message)}{hint} If this run creates the topic, apply waits for it, for up to "
            f"{late_arrivals.TOPIC.seconds:g} s.",
            ("source_topic",),
        )
        return
    if (late := late_arrivals.awaited(error)) is not None:
        context.diagnostics.warning(
            "Mirror topic cannot be created yet",
            f"{sentence(error.message)} If this run creates the {late.noun}, apply waits for it, for up to {late.seconds:g} s.",
            ("source_topic",),
        )
        return
    if error.reason in _REPLICA_REASONS:  # The topic was detached, and this create attaches it again.
        _warn_of_replicas(context, error)
        return
    if error.reason == naming.SOURCE_ALREADY_MIRRORED:
        naming.report_second_mirror(context, session, planned, error)
        return
    if error.code is grpc.StatusCode.ALREADY_EXISTS and is_known(name):
        if session.mirror_names.contains(name):
            # The object is in the state, so this create is the second half of a replacement.
            return
        found = session.client.get_mirror_topic(name)
        if found is not None and (found.link, found.source_topic) == (planned["link"], planned["source_topic"]):
            identifier = f"{found.link}/{found.name}"
            owner = "Terraform has created it, so another state may have it. " if found.is_managed_by_terraform else ""
            context.diagnostics.error(
                "Mirror topic already exists",
                f"The engine already has a mirror topic {identifier}. {owner}To manage it here, import it (`terraform "
                f"import ADDRESS {identifier}`, or an import block with this id). {SET_ASIDE_ADVICE}",
                ("source_topic",),
            )
            return
        if first_status_refusal(planned["status"]) is not None:
            return  # The plan has a warning already.
    raise DiagnosticError(error.diagnostics) from error


def _validate_update(context: PlanContext[Session], session: Session, planned: Object, prior: Object) -> None:
    if not _is_config_known(context) or prior["status"] in FINAL or not session.links.is_unchanged(prior["link"]):
        return
    message = convert.to_message(planned)
    if (planned.get("config") or {}) != (prior.get("config") or {}):
        session.client.update_mirror_topic(message, ["config"], seconds=_CHECK_SECONDS, validate_only=True)
    if planned.get("replication_factor") != prior.get("replication_factor") and prior.get("direction") != REVERSED:
        _check_replicas(context, session, message)


def _check_replicas(context: PlanContext[Session], session: Session, message: v1.MirrorTopic) -> None:
    """Warn if another number of replicas is wanted, because only Kafka can move replicas."""
    try:
        session.client.update_mirror_topic(message, ["replication_factor"], seconds=_CHECK_SECONDS, validate_only=True)
    except EngineError as error:
        if error.reason in _REPLICA_REASONS:
            _warn_of_replicas(context, error)
        # After any other error, apply checks again.


def _warn_of_replicas(context: PlanContext[Session], error: EngineError) -> None:
    context.diagnostics.warning(
        "Replication factor cannot be changed",
        with_command(f"{sentence(error.message)} Apply will refuse this change.", error.command),
        ("replication_factor",),
    )


def _is_config_known(context: PlanContext[Session]) -> bool:
    return cty.is_wholly_known({key: value for key, value in context.config.items() if key != "timeouts"})
