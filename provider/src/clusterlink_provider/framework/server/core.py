"""The provider, its session, and the error handling that all calls share."""

import functools
import logging
import time
import traceback
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, Generic, TypeVar

from google.protobuf.message import Message

from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert
from clusterlink_provider.framework.cty import UNKNOWN, Value
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics
from clusterlink_provider.framework.provider import Provider, S
from clusterlink_provider.framework.schema import Schema

_log = logging.getLogger(__name__)
# Secrets of the current call. They are removed from messages about exceptions, which may contain
# any of them.
_secrets: ContextVar[Callable[[], list[str]]] = ContextVar("secrets", default=list)
_VALUES = ("config", "prior_state", "planned_state", "proposed_new_state", "current_state")
Q = TypeVar("Q", bound=Message)
R = TypeVar("R", bound=Message)
T = TypeVar("T")


class Types(dict[str, T]):
    """The types of one kind by name. A name that the provider does not have raises `DiagnosticError`."""

    def __init__(self, kind: str, types: Mapping[str, T]) -> None:
        super().__init__(types)
        self._kind = kind

    def __missing__(self, name: str) -> T:
        raise DiagnosticError.of(f"Unknown {self._kind} type", f"This provider has no {self._kind} {name}.")


class Core(Generic[S]):
    """The provider and its session. Calls use it from many threads.

    Attributes:
        is_destroying: Returns whether Terraform's command is known to be a destroy.
        is_stopping: Whether the user has interrupted Terraform since the session began.
        session: Current session; None before ConfigureProvider, or if the configuration was unknown.
    """

    def __init__(self, provider: Provider[S], is_destroying: Callable[[], bool]) -> None:
        self.provider = provider
        self.is_destroying = is_destroying
        self.is_stopping = False
        self.session: S | None = None
        self.resources = Types("resource", provider.resources)
        self.data_sources = Types("data source", provider.data_sources)
        self.list_resources = Types("list resource", provider.list_resources)
        self.actions = Types("action", provider.actions)

    def schema_for(self, request: Any) -> Schema:
        """Return the schema of a request's values. That is the provider's for a request without a known type.

        One name can belong to a resource, a data source and a list resource.
        """
        types: Mapping[str, Any] = self.resources
        if isinstance(request, pb.ValidateDataResourceConfig.Request | pb.ReadDataSource.Request):
            types = self.data_sources
        elif isinstance(request, pb.ValidateListResourceConfig.Request | pb.ListResource.Request):
            types = self.list_resources
        elif isinstance(request, pb.ValidateActionConfig.Request | pb.PlanAction.Request | pb.InvokeAction.Request):
            types = self.actions
        found = types.get(getattr(request, "type_name", "") or getattr(request, "action_type", ""))
        return self.provider.schema if found is None else found.schema

    def messages(self, request: Any, diagnostics: Diagnostics) -> list[pb.Diagnostic]:
        """Encode the messages of a call, without paths at which Terraform would print a secret."""
        schema = self.schema_for(request)
        config: Value = UNKNOWN
        if len(diagnostics) and "config" in request.DESCRIPTOR.fields_by_name:
            with suppress(DiagnosticError):  # an unreadable value stays unknown
                config = convert.value_from_pb(schema.type, request.config)
        return convert.diagnostics_to_pb(diagnostics, schema, config)


def run_and_report(diagnostics: Diagnostics, work: Callable[[], None]) -> None:
    """Run work whose partial result counts, and add its errors to the diagnostics."""
    try:
        work()
    except Exception as error:
        report(diagnostics, error)


def report(diagnostics: Diagnostics, error: Exception) -> None:
    """Add an error to the diagnostics.

    If the exception is unexpected, its traceback is logged. Secrets are removed from both.
    """
    if isinstance(error, DiagnosticError):
        diagnostics.extend(error.diagnostics)
        return
    secrets = _secrets.get()()
    _log.error("unexpected exception\n%s", _masked("".join(traceback.format_exception(error)), secrets))
    diagnostics.error(
        "Unexpected error in the provider",
        f"This is a bug in the provider: {type(error).__name__}: {_masked(str(error), secrets)}. Run the command again "
        "with TF_LOG=DEBUG, and report the bug with the traceback from the log.",
    )


def _masked(text: str, secrets: list[str]) -> str:
    for secret in sorted(secrets, key=len, reverse=True):
        for form in (secret, repr(secret)[1:-1]):
            text = text.replace(form, "(sensitive value)")
    return text


def _secrets_of(core: Core[Any], request: Any) -> Iterator[str]:
    schema = core.schema_for(request)
    for name in _VALUES:
        # Values that cannot be decoded cannot have reached any exception.
        with suppress(Exception):
            yield from schema.secrets(convert.value_from_pb(schema.type, getattr(request, name)))


def guard(core: Core[Any], response_type: type[R], call: Callable[[Q], R]) -> Callable[[Q, Any], R]:
    """Wrap a call for gRPC. Every exception becomes a response with messages."""

    @functools.wraps(call)
    def handler(request: Q, _context: Any) -> R:
        started = time.monotonic()
        diagnostics = Diagnostics()
        _secrets.set(lambda: list(_secrets_of(core, request)))
        try:
            return call(request)
        except Exception as error:
            report(diagnostics, error)
        finally:
            _log.debug("%s took %.1f ms", response_type.DESCRIPTOR.full_name, (time.monotonic() - started) * 1000)
        response: Any = response_type()
        if isinstance(request, pb.ApplyResourceChange.Request):
            # Nothing was changed. With an empty response, Terraform would forget the object.
            response.new_state.CopyFrom(request.prior_state)
            response.private = request.planned_private
        response.diagnostics.extend(core.messages(request, diagnostics))
        return response  # type: ignore[no-any-return]

    return handler


def guard_stream(
    core: Core[Any], call: Callable[[Q, Any], Iterator[R]], failed: Callable[[list[pb.Diagnostic]], R]
) -> Callable[[Q, Any], Iterator[R]]:
    """Wrap a call that returns a stream. It also gets the context of gRPC.

    An exception becomes the last event, which `failed` builds.
    """

    @functools.wraps(call)
    def handler(request: Q, context: Any) -> Iterator[R]:
        _secrets.set(lambda: list(_secrets_of(core, request)))
        try:
            yield from call(request, context)
        except Exception as error:
            diagnostics = Diagnostics()
            report(diagnostics, error)
            yield failed(core.messages(request, diagnostics))

    return handler
