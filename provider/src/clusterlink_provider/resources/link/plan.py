"""The checks of links during plan.

The engine has the same rules, but reports errors only during apply.
"""

from typing import Any

import grpc

from clusterlink_proto import v1
from clusterlink_proto.link.table import FIELDS
from clusterlink_provider.engine_client import READ_SECONDS
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework import cty, planning
from clusterlink_provider.framework.cty import Unknown, Value
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources import drift
from clusterlink_provider.resources.link import convert, destroy_plan, preflight, recovery_plan, security_rules
from clusterlink_provider.resources.link.schema import SCHEMA
from clusterlink_provider.resources.mirror_topic import retention
from clusterlink_provider.resources.recreation import SET_ASIDE_ADVICE, warn_if_recreated
from clusterlink_provider.resources.session import Session

# Key in the private data of a plan: name of the link that a new one replaces. It reaches the create
# only with Terraform 1.16 or newer.
REPLACES = "replaces"

_ENABLE = ("consumer_offset_sync", "enable")

# Key in the private data: whether the last applied configuration has set that attribute.
_HAS_SET_ENABLE = "has_set_offset_sync"

_TITLES = {"RETENTION_SHORTENED": "Old records may be deleted", "EXCLUDED_TOPICS": "Excluded topics are still copied"}


def plan(context: PlanContext[Session]) -> None:
    """Check a planned create, update or destroy."""
    session = context.session
    _plan_offset_sync(context)
    if session and context.prior and not recovery_plan.check_drift(context, session, context.prior["name"]):
        return
    planned = context.planned
    if session is not None:
        warn_if_recreated(context, session.planned_links, "link")
    if planned is None:
        if session is not None and context.prior is not None:
            destroy_plan.check(context, session, context.prior)
        return
    _plan_mode(context, planned)
    security_rules.warn_of_unencrypted_secret(context, planned)
    security_rules.warn_of_unencrypted_registry(context, planned)
    is_replaced = context.prior is not None and bool(context.replace)
    if not is_replaced:
        fields = convert.changed_fields(context.prior or {}, planned)
        security_rules.require_secrets(context.config, fields, context.diagnostics)
    if session is None or isinstance(planned["name"], Unknown):
        return
    session.link_names.record_change(context)
    if context.prior is not None and is_replaced:
        # Terraform plans the replacement again as a create. The other rules apply then.
        session.links.record_deletion(context.prior["name"])
        context.private[REPLACES] = context.prior["name"]
        destroy_plan.check(context, session, context.prior)
        return
    if context.prior is None and context.is_applied:
        # Mirror topics need the prefix. The engine checks everything else when it creates the link.
        session.links.record_creation(planned["name"], planned.get("topic_prefix") or "")
        return
    _check_intervals(context, session, planned)
    if context.prior is None:
        recovery_plan.check_forced_replacement(context, session, planned["name"])
        _check_create(context, session, planned)
    if not context.diagnostics.has_errors:
        _validate_with_engine(context, session, planned)


def _attribute(state: Object | None, group: str, name: str) -> Value:
    inner = (state or {}).get(group)
    return inner.get(name) if isinstance(inner, dict) else None


def remember_offset_sync(private: dict[str, Any], config: Object) -> None:
    """Store whether an applied configuration sets `enable`, so that its removal can be told from an older link."""
    private.pop(_HAS_SET_ENABLE, None)
    if _attribute(config, *_ENABLE) is not None:
        private[_HAS_SET_ENABLE] = True


def _plan_offset_sync(context: PlanContext[Session]) -> None:
    """Replace the schema's default of `enable` for a link without a prefix.

    An existing link keeps its value, so that an upgrade of the provider changes none. A change from outside is undone,
    and an attribute that was removed from the configuration returns to true.
    """
    planned, prior, (group, name) = context.planned, context.prior, _ENABLE
    if planned is None or not isinstance(planned[group], dict) or _attribute(context.config, group, name) is not None:
        return
    prefix = planned["topic_prefix"]
    if prefix is not None:
        if isinstance(prefix, Unknown):
            context.planned = planned | {group: planned[group] | {name: prefix}}
        return
    if prior is None or context.replace:
        context.planned = planned | {group: planned[group] | {name: True}}
        return
    before = _attribute(prior, group, name) is True
    wanted = not before if ".".join(_ENABLE) in drift.paths(context.private) else before
    wanted |= _HAS_SET_ENABLE in context.private
    if wanted != before:
        changed = planned | {group: planned[group] | {name: wanted}}
        context.planned = planning.reset_computed(SCHEMA, prior, changed, context.config)
    elif before:
        context.planned = planning.with_prior_values(SCHEMA, prior, planned, context.config, [_ENABLE])


def _plan_mode(context: PlanContext[Session], planned: Object) -> None:
    """Replace a BIDIRECTIONAL link if it gets another mode, or may get one because it is unknown until apply."""
    prior = context.prior
    if prior is None or prior["mode"] != "BIDIRECTIONAL" or planned["mode"] == prior["mode"]:
        return
    context.replace.add(("mode",))
    if planned["mode"] == "DESTINATION":
        context.diagnostics.warning(
            "Link is replaced to change its mode",
            f"The link {prior['name']} is BIDIRECTIONAL, and only a new link can be DESTINATION. The new link cannot restore "
            "topics that this one has promoted or failed over. If an operator has changed the mode for a failback, set "
            'mode = "BIDIRECTIONAL".',
            ("mode",),
        )


def _check_intervals(context: PlanContext[Session], session: Session, planned: Object) -> None:
    minimum = session.engine.limits.min_sync_interval_ms
    for sync in (path.partition(".")[0] for path in FIELDS if path.endswith(".interval_ms")):
        interval = _attribute(planned, sync, "interval_ms")
        if _attribute(planned, sync, "enable") is False and _attribute(context.config, sync, "interval_ms") is None:
            continue  # the default of a disabled sync
        if isinstance(interval, int) and interval < minimum:
            context.diagnostics.error(
                "Sync interval too short",
                f"This engine allows intervals of {minimum} ms or more (min_sync_interval_ms), but the plan has {interval} ms. "
                "Set a longer interval.",
                (sync, "interval_ms"),
            )


def _check_create(context: PlanContext[Session], session: Session, planned: Object) -> None:
    name, prefix = planned["name"], planned.get("topic_prefix")
    if name in session.links.existing() and not session.link_names.contains(name):
        context.diagnostics.error(
            "Link already exists",
            f"The engine already has a link {name}. To manage it here, import it (`terraform import ADDRESS {name}`, or an "
            f"import block with this id). Otherwise choose another name. {SET_ASIDE_ADVICE}",
            ("name",),
        )
        return
    names, others = session.links.record_creation(name, "" if prefix is None else prefix)
    limit = session.engine.limits.max_links
    if 0 < limit < len(names) and session.plan_errors.add("max_links") == 1:
        context.diagnostics.error(
            "Too many cluster links",
            f"This plan needs at least {len(names)} links, but the engine allows {limit} per destination cluster. Links "
            "that are destroyed in the same plan still count, and before Terraform 1.16 also those that "
            "create_before_destroy replaces. Remove links first, or raise limits.max_links of the engine.",
            ("name",),
        )
    if isinstance(prefix, str) and others:
        context.diagnostics.error(
            "Prefix already in use",
            f'The link "{others[0]}" already uses the topic prefix "{prefix}". Choose another one, because each link needs '
            "its own.",
            ("topic_prefix",),
        )


def _check_patterns(session: Session, planned: Object) -> None:
    """Ask the engine to check the regular expressions of a link that is not wholly known. This contacts no cluster."""
    if (message := convert.with_patterns_only(planned)) is not None:
        try:
            session.client.create_link(message, token="", seconds=READ_SECONDS, validate_only=True)
        except EngineError as error:
            if error.code is grpc.StatusCode.INVALID_ARGUMENT:
                raise DiagnosticError(error.diagnostics) from error


def _validate_with_engine(context: PlanContext[Session], session: Session, planned: Object) -> None:
    """Ask the engine to validate the plan, because only the engine knows all rules, such as property names."""
    prior = context.prior
    mask = convert.changed_fields(prior, planned) if prior is not None else []
    if mask:
        session.links.record_update(planned["name"], mask)
    changes_connection = any(field.startswith("remote_cluster") for field in mask) and not context.is_applied
    if not cty.is_wholly_known({key: value for key, value in context.config.items() if key != "timeouts"}):
        _check_patterns(session, planned)
        retention.warn_if_shortened(context.diagnostics, prior or planned, planned)
        if prior is None or changes_connection:
            preflight.report_unchecked(context.diagnostics, planned["name"], "Some values are only known after apply.")
        return
    message = convert.to_message(planned, context.config)
    try:
        if prior is None:
            session.client.create_link(message, token="", seconds=READ_SECONDS, validate_only=True)
            preflight.check_new_link(context, session, message)
        elif mask:
            _warn_of(context, session.client.update_link(message, mask, seconds=READ_SECONDS, validate_only=True))
            if changes_connection:
                preflight.check_update(context, session, message, mask)
            preflight.check_copy(context, session, message)
    except EngineError as error:
        if error.reason == preflight.FOLLOWS_CLUSTER:
            preflight.warn_of_followed_cluster(context.diagnostics, message.name, error)
            return
        # The replaced link still exists, so its name, prefix and place are still in use.
        replaced = prior is None and session.link_names.contains(message.name)
        if replaced and error.code is not grpc.StatusCode.INVALID_ARGUMENT and not error.is_unreachable:
            preflight.check_new_link(context, session, message)
            return
        # The limit was checked above. The engine cannot know that a renamed link replaces another
        # one.
        if error.code is grpc.StatusCode.RESOURCE_EXHAUSTED:
            if prior is None:
                preflight.check_new_link(context, session, message)
            return
        raise DiagnosticError(error.diagnostics) from error


def _warn_of(context: PlanContext[Session], changed: v1.Link) -> None:
    for said in changed.consequences:
        context.diagnostics.warning(_TITLES.get(said.code, f"Link {changed.name} is changed"), said.text)
