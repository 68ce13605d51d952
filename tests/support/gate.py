"""Stands between clients and the API of a real engine, and makes something happen in the middle of one call."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from types import TracebackType
from typing import Any, Self

import grpc

from clusterlink_proto import rpc, v1
from clusterlink_proto.channel import open_channel
from tests.support.waiting import MAX_WAIT


class Gate:
    """Forwards the calls of all clients to an engine; a context manager.

    Attributes:
        endpoint: Address for the clients.
    """

    def __init__(self, target: str) -> None:
        self.endpoint = ""
        self._server = grpc.server(ThreadPoolExecutor(32))
        self._channel = open_channel(target, options=[("grpc.max_reconnect_backoff_ms", 500)])
        self._events: dict[str, Callable[[], bool]] = {}

    def once(self, method: str, event: Callable[[], bool]) -> None:
        """Call a function when the engine has responded to a call that is not only a check.

        The client gets the response if the function returns true. Otherwise it is lost.
        """
        self._events[method] = event

    @property
    def is_passed(self) -> bool:
        """Whether everything that was wanted has happened."""
        return not self._events

    def _forward(self, service: str, method: str) -> Callable[[Any, grpc.ServicerContext], Any]:
        call = getattr(rpc.Stub(self._channel, v1.DESCRIPTOR, service), method)

        def handler(request: Any, context: grpc.ServicerContext) -> Any:
            try:
                response = call(request, timeout=context.time_remaining())
            except grpc.RpcError as error:
                failure: Any = error  # also a Call
                context.set_trailing_metadata(failure.trailing_metadata() or ())
                context.abort(failure.code(), failure.details() or "")
            is_check = getattr(request, "validate_only", False)
            event = None if is_check else self._events.pop(method, None)
            if event is not None and not event():
                context.abort(grpc.StatusCode.UNAVAILABLE, "the response was lost")
            return response

        return handler

    def __enter__(self) -> Self:
        for name, service in v1.DESCRIPTOR.services_by_name.items():
            methods = [one.name for one in service.methods if not (one.client_streaming or one.server_streaming)]
            forwarding = {method: self._forward(name, method) for method in methods}
            self._server.add_generic_rpc_handlers((rpc.handlers(service, forwarding),))
        self.endpoint = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"
        self._server.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._server.stop(0).wait(MAX_WAIT)
        self._channel.close()
