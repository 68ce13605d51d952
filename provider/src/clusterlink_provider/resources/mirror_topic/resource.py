"""The resource `clusterlink_mirror_topic`."""

from collections.abc import Callable

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError, try_read
from clusterlink_provider.framework import cty, planning
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ApplyContext, PlanContext, StateContext
from clusterlink_provider.resources import cutover_texts, drift, identities, operators, problems, saved_plans
from clusterlink_provider.resources.durations import timeout
from clusterlink_provider.resources.mirror_topic import (
    convert,
    failure,
    last_applied,
    naming,
    plan,
    postponed,
    recovery_plan,
    source_wait,
    stop_history,
    stopping,
    vanished,
)
from clusterlink_provider.resources.mirror_topic.convert import FAILED, FINAL
from clusterlink_provider.resources.mirror_topic.schema import SCHEMA
from clusterlink_provider.resources.session import Session, require, running

_DISPOSALS = {
    "KEEP_TOPIC": v1.TOPIC_DISPOSAL_KEEP_TOPIC,
    "DELETE_TOPIC": v1.TOPIC_DISPOSAL_DELETE_TOPIC,
    "DELETE_TOPIC_WITH_DATA": v1.TOPIC_DISPOSAL_DELETE_TOPIC_WITH_DATA,
}

_REVERSED = v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE


class MirrorTopicResource(identities.Importable):
    """Reading, planning and changing mirror topics."""

    type_name = "clusterlink_mirror_topic"
    schema = SCHEMA
    identity = identities.MIRROR_TOPIC
    expected_id = '"<link>/<mirror topic>", for example "from-primary/orders"'

    def validate(self, config: Object, diagnostics: Diagnostics) -> None:
        """Accept every configuration, because there are no rules between attributes."""

    def record_existing(self, session: Session, state: Object) -> None:
        """Record that Terraform's state contains the mirror topic."""
        session.mirror_names.add(state)

    def read(self, context: StateContext[Session]) -> None:
        """Update the state from the engine."""
        session, state = require(context), context.state
        if state is None:
            return
        with running(context):
            topic = session.read_mirror_topic(state["name"], state["link"])
            why = postponed.reason(session, state) if topic is None and postponed.is_postponed(state) else None
        if topic is None:
            context.state = postponed.state_of(state, why) if why else vanished.state_of(state)
        else:
            stop_history.store_unseen_stop(context.private, state, topic)
            stop_history.store_stop(context.private, topic)
            if last_applied.is_unfinished(context.private) and topic.state == v1.MIRROR_TOPIC_STATE_STOPPED:
                # The engine has finished after the apply, which could not show the warnings.
                cutover_texts.report_warnings(context.diagnostics, [topic])
                last_applied.store_unfinished(context.private, False)
            context.state = convert.from_message(topic, planning.fill_defaults(SCHEMA, state))
            if not (postponed.is_postponed(state) or vanished.is_missing(state)):
                drift.record(context, SCHEMA, state)
            operators.store_moved(context, lambda: convert.has_moved(topic))
            problems.record(context, topic.link, is_link=False)

    def plan(self, context: PlanContext[Session]) -> None:
        """Check the plan."""
        plan.plan(context)

    def create(self, context: ApplyContext[Session]) -> None:
        """Create the mirror topic.

        If the response was lost, keep it in the state, because it may exist.
        """
        session, planned = require(context), context.planned
        refusal = plan.first_status_refusal(planned["status"])
        if refusal is not None:
            raise DiagnosticError.of(*refusal, ("status",))
        seconds = timeout(planned, "create")
        message = convert.to_message(planned)
        # Terraform passes on the private data of a replaced mirror topic, which does not apply to
        # the new one.
        stop_history.clear(context.private)
        drift.clear(context.private)
        last_applied.store_unfinished(context.private, False)
        if why := postponed.reason(session, planned, may_be_new=True):
            if not session.has_operators:  # The plan of a new link has not said it.
                postponed.warn(context.diagnostics, planned, why)
            context.state = postponed.state_of(planned, why)
            return
        try:
            topic = source_wait.create(session, message, seconds, adopt=bool(planned.get("adopt")))
        except EngineError as error:
            if not error.changed_nothing:
                # If the engine does not respond now, keep it in the state. The next refresh shows
                # whether it exists.
                found = try_read(lambda: _find(session, message), message if message.name else None)
                context.state = found and cty.without_unknown(convert.from_message(found, planned))
            raise
        context.state = convert.from_message(topic, planned)
        stop_history.store_mirror_id(context.private, topic)
        if source_wait.is_compared(topic):
            text = (
                f"The engine goes on with {topic.link}/{topic.name}: {topic.state_detail}. If it differs, the next plan "
                "says where."
            )
            context.diagnostics.warning("Topic is still being compared", text, ("adopt",))
        if topic.paused != message.paused:
            topic = session.client.set_mirror_topic_paused(topic.name, topic.link, message.paused, seconds=seconds)
            context.state = convert.from_message(topic, planned)
        _refuse_failed(session, topic, planned)
        last_applied.store_status(context.private, planned)
        operators.store_moved(context, lambda: convert.has_moved(topic))

    def update(self, context: ApplyContext[Session]) -> None:
        """Apply the changes. A failed mirror topic is repaired, rebuilt, or left unchanged with an error."""
        if postponed.is_postponed(prior := context.prior or {}):
            context.state = postponed.state_of(context.planned, prior["error"])
            return
        if vanished.is_missing(prior):
            context.state = prior
            raise vanished.refusal(prior)
        self._update(context)
        drift.hide_later_changes(context, SCHEMA)
        problems.forget(context.private)
        operators.store_moved(context, lambda: _has_moved(require(context), prior))
        # The planned status may be that of an operator.
        last_applied.store_status(context.private, {"status": context.config.get("status") or "ACTIVE"})

    def _update(self, context: ApplyContext[Session]) -> None:
        session, planned, prior = require(context), context.planned, context.prior or {}
        topic = session.client.get_mirror_topic(prior["name"], prior["link"])
        if topic is None:
            context.state = None
            raise DiagnosticError.of(
                "Mirror topic was deleted",
                f"Another client deleted {prior['id']} after the plan was made. Plan again to re-create it.",
            )
        # The plan is not valid for the other direction, because it contains the status and the
        # topic ids of the old one.
        if prior.get("direction") not in (None, convert.direction(topic)):
            context.state = convert.from_message(topic, prior)
            raise DiagnosticError.of(
                stop_history.TITLE, f"The direction of {prior['id']} was reversed after the plan was made. Plan again."
            )
        # A saved plan can be older than a whole failback.
        stop_history.store_unseen_stop(context.private, prior, topic)
        # Always store the values that only Terraform knows. For example, a failed mirror topic may
        # need another `on_destroy` before it can be replaced.
        context.state = convert.from_message(topic, planned)
        is_stopped = context.state["status"] in FINAL
        saved_plans.refuse_if(context, _changes_before_update(context, topic))
        if planned["deletion_protection"] != prior["deletion_protection"]:
            message, seconds = convert.to_message(planned), timeout(planned, "update")
            topic = _change(
                context, lambda: session.client.update_mirror_topic(message, ["deletion_protection"], seconds=seconds)
            )
            context.state = convert.from_message(topic, planned)
        if (is_stopped or planned["status"] in FINAL) and recovery_plan.is_left_to_operators(session, context.config):
            # They may have taken another step since the plan. The next refresh shows it, and what is left to change.
            context.state |= {name: planned[name] for name in ("status", "config", "retention_ms", "on_failed")}
            stop_history.clear(context.private)
            last_applied.store_unfinished(context.private, False)
            drift.clear(context.private)
            drift.expect(context.private, "retention_ms", topic.retention_ms or None)
            return
        self._change_all(context, session, topic, _wanted(prior, planned, convert.from_message(topic, prior)))
        if context.state is not None and not is_stopped:
            context.state["config"] = planned["config"]  # The next refresh finds the settings of other clients.
        drift.clear(context.private)

    def _change_all(
        self, context: ApplyContext[Session], session: Session, topic: v1.MirrorTopic, planned: Object
    ) -> None:
        prior = context.prior or {}
        client, name, link, seconds = session.client, prior["name"], prior["link"], timeout(planned, "update")
        is_stopped = convert.status(topic) in FINAL
        if not (is_stopped or planned["status"] in FINAL):
            stop_history.clear(context.private)
            last_applied.store_unfinished(context.private, False)
            if (wanted := convert.to_message(planned)).auto_repair != topic.auto_repair:
                topic = _change(context, lambda: client.update_mirror_topic(wanted, ["auto_repair"], seconds=seconds))
            if last_applied.will_repair(prior, planned):
                topic = _change(context, lambda: failure.repair(session, name, link, seconds))
            if last_applied.will_rebuild(prior, planned) and not failure.is_protected(topic.problem, planned):
                failure.require_other_copy(session, topic, planned, seconds)
                topic = _change(context, lambda: client.rebuild_mirror_topic(name, link, seconds=seconds))
                stop_history.store_mirror_id(context.private, topic)
            else:
                _refuse_failed(session, topic, planned)
        message = convert.to_message(planned)
        if not is_stopped and (planned.get("config") or {}) != dict(topic.config):
            topic = _change(context, lambda: client.update_mirror_topic(message, ["config"], seconds=seconds))
        if not is_stopped and message.retention_ms != topic.retention_ms:
            topic = _change(context, lambda: client.update_mirror_topic(message, ["retention_ms"], seconds=seconds))
        if is_stopped or planned["status"] in FINAL:
            stopping.stop(context, session, topic)
            return
        if topic.paused != message.paused and planned["status"] != FAILED:
            topic = _change(
                context, lambda: client.set_mirror_topic_paused(name, link, message.paused, seconds=seconds)
            )
        context.state = convert.from_message(topic, context.planned)
        _refuse_failed(session, topic, planned)
        _change_replicas(context, session, topic)  # Last, because it usually fails.

    def delete(self, context: ApplyContext[Session]) -> None:
        """Detach the mirror topic or delete its topic, depending on `on_destroy`."""
        session, prior = require(context), context.prior or {}
        disposal = _DISPOSALS[prior.get("on_destroy") or "KEEP_TOPIC"]
        if not (postponed.is_postponed(prior) or vanished.is_missing(prior)):
            with running(context):
                if (topic := session.client.get_mirror_topic(prior["name"], prior["link"])) is not None:
                    saved_plans.refuse_if(context, _changes_before_destroy(context, topic))
                session.client.delete_mirror_topic(
                    prior["name"], prior["link"], disposal, seconds=timeout(prior, "delete")
                )
        context.state = None

    def chosen(self, session: Session | None, state: Object) -> Object:
        """Return the name, unless it is known to be the default."""
        return {"name": state["name"]} if naming.is_renamed(session, state) else {}


def _wanted(prior: Object, planned: Object, present: Object) -> Object:
    """Return the present values with the changes of a plan. Other clients may have changed the rest since the plan."""
    before, after = prior["config"] or {}, planned["config"] or {}
    config = (present["config"] or {}) | dict(after.items() - before.items())
    wanted = planned | {name: present[name] for name in ("retention_ms", "on_failed") if prior[name] == planned[name]}
    if prior["status"] == planned["status"] and {planned["status"], present["status"]} <= {"ACTIVE", "PAUSED"}:
        wanted["status"] = present["status"]
    return wanted | {"config": {name: value for name, value in config.items() if name in after or name not in before}}


def _changes_before_update(context: ApplyContext[Session], topic: v1.MirrorTopic) -> list[str]:
    """Return the values that the update has relied on, and that another client has changed."""
    prior, planned = context.prior or {}, context.planned
    present = convert.from_message(topic, prior)
    changes = saved_plans.differing(context, present, ["source_topic"])
    if present["status"] in FINAL and recovery_plan.is_left_to_operators(context.session, context.config):
        return changes  # Nothing is sent.
    if last_applied.will_rebuild(prior, planned) or last_applied.will_repair(prior, planned):
        changes += saved_plans.differing(context, present, ["status"])
    settings = [("config", name) for name in {**(prior["config"] or {}), **(planned["config"] or {})}]
    return [
        *dict.fromkeys(changes + saved_plans.overwritten(context, present, [("status",), ("retention_ms",), *settings]))
    ]


def _changes_before_destroy(context: ApplyContext[Session], topic: v1.MirrorTopic) -> list[str]:
    """Return the values that decide what a destroy deletes or forgets, and that another client has changed."""
    prior = context.prior or {}
    present = convert.from_message(topic, prior)
    changes = saved_plans.differing(context, present, ["source_topic", "direction"])
    # A failed mirror may have the only copy of records.
    decisive = (*FINAL, FAILED) if present["deleted_on_destroy"] else FINAL
    if present["status"] != prior["status"] and (present["status"] in decisive or prior["status"] in FINAL):
        changes.append("status")
    if present["deleted_on_destroy"] and not prior.get("deleted_on_destroy", True):
        changes.append("deleted_on_destroy")
    if present["deleted_on_destroy"] and stop_history.is_another_topic(context.private, topic):
        changes.append("the id of its topic")
    return changes


def _change(context: ApplyContext[Session], change: Callable[[], v1.MirrorTopic]) -> v1.MirrorTopic:
    """Make one change. After an error, read the state from the engine."""
    session, prior = require(context), context.prior or {}
    try:
        topic = change()
    except EngineError:
        found = try_read(lambda: session.client.get_mirror_topic(prior["name"], prior["link"]))
        if found is not None:
            context.state = convert.from_message(found, prior)
        raise
    context.state = convert.from_message(topic, prior)
    return topic


def _change_replicas(context: ApplyContext[Session], session: Session, topic: v1.MirrorTopic) -> None:
    """Ask for the configured replication factor. The engine refuses and explains the steps, unless replicas were moved."""
    if context.config.get("replication_factor") in (None, topic.replication_factor) or topic.direction == _REVERSED:
        return
    message, seconds = convert.to_message(context.planned), timeout(context.planned, "update")
    topic = _change(
        context, lambda: session.client.update_mirror_topic(message, ["replication_factor"], seconds=seconds)
    )
    context.state = convert.from_message(topic, context.planned)


def _find(session: Session, wanted: v1.MirrorTopic) -> v1.MirrorTopic | None:
    """Find a mirror topic after a create without a response. Its name may not have been known before."""
    if wanted.name:
        return session.client.get_mirror_topic(wanted.name, wanted.link)
    topics = session.client.list_mirror_topics(wanted.link)
    return next((topic for topic in topics if topic.source_topic == wanted.source_topic), None)


def _refuse_failed(session: Session, topic: v1.MirrorTopic, planned: Object) -> None:
    """Raise DiagnosticError for a failure that the configuration does not accept."""
    if convert.status(topic) != FAILED or planned["status"] == FAILED:
        return
    raise DiagnosticError.of(
        "Mirror topic has failed",
        f"{topic.link}/{topic.name} stopped with {topic.problem.reason or f'{topic.error}: {topic.error_message}'}\n\n"
        f"Apply changed nothing, and the mirrored records are kept. {failure.advice(session, topic.problem, planned)}",
        ("status",),
    )


def _has_moved(session: Session, state: Object) -> bool:
    topic = try_read(lambda: session.client.get_mirror_topic(state["name"], state["link"]))
    return topic is not None and convert.has_moved(topic)
