"""Conversions between messages about the engine and its links and the engine's model."""

from collections.abc import Collection, Iterable, Sequence
from operator import attrgetter
from typing import Any, TypeVar, get_args

from pydantic import BaseModel, ValidationError

from clusterlink_engine.base.errors import InvalidArgumentError, Side
from clusterlink_engine.checks.facts.link.observed import CLUSTER_ID, TOPIC_SETTINGS
from clusterlink_engine.checks.finding import Severity
from clusterlink_engine.checks.link_check import DEFAULT_SECONDS, Results
from clusterlink_engine.checks.permissions import Feature
from clusterlink_engine.model.acls import make_acl_filter
from clusterlink_engine.model.filters import make_filter
from clusterlink_engine.model.links import Link, LinkMode, LinkSpec, stored_path
from clusterlink_engine.model.states import Entered, LinkState, WriteGuardMethod
from clusterlink_engine.model.topic_settings import CONFIGURABLE
from clusterlink_engine.replication.gap_strategy import GapFillingMethod
from clusterlink_engine.runtime.link import LinkRuntime
from clusterlink_engine.sync.task import REGISTRY_LOCKED, SyncTask
from clusterlink_proto import stray_secrets, v1
from clusterlink_proto.link.field import Field, Kind
from clusterlink_proto.link.table import ACL_FILTER, GROUP_FILTER, LINK, REMOTE_CLUSTER

M = TypeVar("M", bound=BaseModel)

_MODES = {
    v1.LINK_MODE_UNSPECIFIED: LinkMode.DESTINATION,
    v1.LINK_MODE_DESTINATION: LinkMode.DESTINATION,
    v1.LINK_MODE_BIDIRECTIONAL: LinkMode.BIDIRECTIONAL,
}
_CHECK_CODES = {TOPIC_SETTINGS.needed_by: "TOPIC_SETTINGS", Feature.MARKERS: "MARKERS"}
_CHECK_STATUS = {
    Severity.OK: v1.CHECK_STATUS_PRESENT,
    Severity.WARNING: v1.CHECK_STATUS_WARNING,
    Severity.UNKNOWN: v1.CHECK_STATUS_UNKNOWN,
    Severity.ERROR: v1.CHECK_STATUS_MISSING,
}
_GAP_FILLING = {
    None: v1.GAP_FILLING_UNSPECIFIED,
    GapFillingMethod.MARKERS: v1.GAP_FILLING_MARKERS,
    GapFillingMethod.TRANSACTIONS: v1.GAP_FILLING_EMPTY_TRANSACTIONS,
}


def link_spec(message: v1.Link) -> LinkSpec:
    """Convert a link message to the wanted settings of the link.

    Raises:
        InvalidArgumentError: A value is invalid. The error contains no values, because they may be secret.
    """
    spec = _model(LinkSpec, LINK, message, "link")
    if message.consumer_offset_sync.HasField("enable"):
        return spec
    # Links with a prefix gather several clusters, whose groups may have the same names and must not be mixed.
    sync = spec.consumer_offset_sync.model_copy(update={"enable": not spec.topic_prefix})
    return spec.model_copy(update={"consumer_offset_sync": sync})


def _model(model: type[M], fields: Iterable[Field], message: Any, at: str) -> M:
    """Convert a message to the model of the same group of fields.

    An exception that refers to itself keeps the request in memory until the next garbage collection. So this uses no
    context manager, whose frames do that since Python 3.12, and does not ask for the context of the error.
    """
    values = {}
    for field in fields:
        name, value, here = stored_path(field.name), getattr(message, field.name), f"{at}.{field.name}"
        if not field.is_group:
            _refuse_private_key(field, value, here)
            values[name] = _wanted(field, value, here)
        elif field.kind is Kind.FEATURE or field.required or message.HasField(field.name):
            annotation: Any = model.model_fields[name].annotation
            values[name] = _model((get_args(annotation) or [annotation])[0], field.fields, value, here)
    try:
        return model.model_validate(values)
    except ValidationError as error:
        first = error.errors(include_url=False, include_input=False, include_context=False)[0]
        raise InvalidArgumentError(
            f"{_short(at)} is invalid: {first['msg'].removeprefix('Value error, ')}.",
            field=".".join([at, *map(str, first["loc"])]),
        ) from None


def _short(at: str) -> str:
    return at.removeprefix("link.").removeprefix("remote_cluster.")


def _refuse_private_key(field: Field, value: Any, at: str) -> None:
    """Keep private keys out of the fields that every viewer can read."""
    texts = value.values() if field.kind is Kind.MAP else [value] if field.kind is Kind.TEXT else ()
    if not field.secret and any(map(stray_secrets.has_private_key, texts)):
        raise InvalidArgumentError(
            f"{_short(at)} is invalid: the value contains a private key, "
            "which every viewer could read. Remove the key; only key_pem takes one.",
            field=at,
        )


def _wanted(field: Field, value: Any, at: str) -> Any:
    """Return the value of a field in a request as the model has it."""
    if field.kind is Kind.MODE:
        if value not in _MODES:
            raise InvalidArgumentError("This link mode is not supported; use DESTINATION or BIDIRECTIONAL.", field=at)
        return _MODES[value]
    if field.fields is ACL_FILTER:
        parts = ({part.name: getattr(entry, part.name) for part in ACL_FILTER} for entry in value)
        return sorted({make_acl_filter(entry, at) for entry in parts}, key=str)
    if field.kind is Kind.FILTERS:
        of_topics = at == "link.auto_create_mirror_topics.filters"
        found = {
            make_filter(entry.name, entry.pattern_type, entry.filter_type, at, of_topics=of_topics).model_copy(
                update={"remote_prefix": entry.remote_prefix}
            )
            for entry in value
        }
        if field.fields is not GROUP_FILTER and any(entry.remote_prefix for entry in found):
            raise InvalidArgumentError("Only filters for groups have `remote_prefix`; remove it.", field=at)
        return sorted(found, key=attrgetter("name", "pattern_type", "filter_type", "remote_prefix"))
    if field.kind is Kind.TEXTS:
        return sorted(value)
    if field.kind is Kind.MAP:
        return dict(value)
    if value and field.choices and not field.required and value not in field.choices:
        raise InvalidArgumentError(
            f'The {field.name.replace("_", " ")} "{value}" is unknown; use one of {", ".join(field.choices)}.', field=at
        )
    return value if value or field.default is None else field.default


def check_seconds(timeout_ms: int) -> float:
    """Return the time limit of a check in seconds.

    Raises:
        InvalidArgumentError: The limit is out of range.
    """
    if timeout_ms and not 1000 <= timeout_ms <= 60_000:
        raise InvalidArgumentError("`timeout_ms` must be between 1000 and 60000.", field="timeout_ms")
    return timeout_ms / 1000 or DEFAULT_SECONDS


def checks(results: Results) -> v1.CheckLinkResponse:
    """Convert the results of a link check."""
    return v1.CheckLinkResponse(
        checks=[
            v1.LinkCheck(
                check=row.name,
                side=v1.LINK_SIDE_LOCAL if row.side is Side.LOCAL else v1.LINK_SIDE_REMOTE,
                needed_by=row.needed_by,
                status=_CHECK_STATUS[finding.severity],
                detail=finding.text,
                command=finding.command,
                required=row.is_required,
                code="CLUSTER_ID" if row == CLUSTER_ID else _CHECK_CODES.get(row.needed_by, ""),
            )
            for row, finding in results.items()
        ]
    )


def changed_link_spec(message: v1.Link, fields: Collection[str], topic_prefix: str = "") -> LinkSpec:
    """Convert a link update. A link that the API returned, and the caller sends back, has no secrets.

    Args:
        message: New values.
        fields: Fields to change. Credentials and certificates are ignored unless they are listed
            here. Otherwise every update would delete the password.
        topic_prefix: Prefix of the stored link, on which a default depends.

    Raises:
        InvalidArgumentError: See `link_spec`.
    """
    wanted = v1.Link()
    wanted.CopyFrom(message)
    wanted.topic_prefix = topic_prefix
    for field in REMOTE_CLUSTER:
        if field.is_group and f"remote_cluster.{field.name}" not in fields:
            wanted.remote_cluster.ClearField(field.name)  # type: ignore[arg-type]
    if "schema_sync" not in fields:
        wanted.ClearField("schema_sync")
    return link_spec(wanted)


def link(
    stored: Link,
    runtime: LinkRuntime | None,
    entered: Entered[LinkState] | None,
    mirror_topics: int,
    write_guard: WriteGuardMethod | None,
) -> v1.Link:
    """Describe a link. Without a runtime, the link was only validated and has no state."""
    message = v1.Link(link_id=stored.link_id, mirror_topic_count=mirror_topics, **_shown(LINK, stored))
    message.is_managed_by_terraform = stored.is_managed_by_terraform
    if not stored.topic_config_sync.include:
        message.topic_config_sync.include.extend(sorted(CONFIGURABLE))
        message.topic_config_sync.include_is_default = True
    if runtime is not None and entered is not None:
        message.gap_filling = _GAP_FILLING[runtime.gap_filling]
        message.gap_writes = runtime.gap_writes
        message.write_guard = v1.WriteGuard.Value(f"WRITE_GUARD_{write_guard or 'UNSPECIFIED'}")
        state = entered.state
        message.state = v1.LinkState.Value(f"LINK_STATE_{state}")
        message.state_since.FromDatetime(entered.since)
        if state in (LinkState.UNAVAILABLE, LinkState.FAILED) and runtime.error is not None:
            message.error, message.error_message = runtime.error.reason, str(runtime.error)
        message.tasks.extend(_task(name, tasks, state) for name, tasks in runtime.syncs.items())
    return message


def _shown(fields: Iterable[Field], model: BaseModel) -> dict[str, Any]:
    """Return the values for the message of a model, without its secrets."""
    values = {}
    for field in fields:
        value = getattr(model, stored_path(field.name))
        if field.secret or value is None:
            continue
        if field.is_group:
            value = _shown(field.fields, value)
        elif field.kind is Kind.FILTERS:
            # Clients send filters back with each change, so they stay as they are.
            value = [{part.name: getattr(entry, part.name) for part in field.fields} for entry in value]
        elif field.kind is Kind.MAP:
            value = {stray_secrets.hide_in_value(key): stray_secrets.hide_in_value(text) for key, text in value.items()}
        elif isinstance(value, str):  # A stored field can have a stray secret. See `model.migrations`.
            value = stray_secrets.hide_in_value(value)
        values[field.name] = f"LINK_MODE_{value}" if field.kind is Kind.MODE else value
    return values


def _task(name: str, tasks: Sequence[SyncTask], link_state: LinkState) -> v1.LinkTask:
    """Combine the tasks of both directions of a link into one description."""
    message = v1.LinkTask(name=name)
    if not any(task.is_enabled for task in tasks):
        message.state = v1.TASK_STATE_NOT_CONFIGURED
    elif link_state is not LinkState.ACTIVE:
        message.state = v1.TaskState.Value(f"TASK_STATE_LINK_{link_state}")
        errors = [error for task in tasks for error in task.errors if error.code == REGISTRY_LOCKED]
        message.errors.extend(v1.TaskError(code=error.code, message=error.message) for error in errors)
    else:
        errors = [error for task in tasks for error in task.errors]
        is_working = all(error.is_note for error in errors)
        message.state = v1.TASK_STATE_ACTIVE if is_working else v1.TASK_STATE_IN_ERROR
        message.errors.extend(v1.TaskError(code=error.code, message=error.message) for error in errors)
    return message
