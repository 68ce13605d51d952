"""Channel that sends no command to an engine that is too old."""

from collections.abc import Callable
from functools import partial
from typing import Any

import grpc

from clusterlink_engine import __version__
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_proto import v1
from clusterlink_proto.rpc import Stub
from clusterlink_proto.versions import why_too_old


class CheckedChannel:
    """Channel for unary calls that asks for the engine's version before the first one.

    It does not ask when the command starts, because a wrong argument must be reported without an engine too. Its calls
    raise FailedPreconditionError if the engine is too old.
    """

    def __init__(self, channel: grpc.Channel, endpoint: str) -> None:
        self._channel = channel
        self._endpoint = endpoint
        self._is_checked = False

    def unary_unary(self, method: str, **codecs: Any) -> Callable[..., Any]:
        """Return a method of the API, as a channel of gRPC does."""
        return partial(self._call, self._channel.unary_unary(method, **codecs))

    def _call(self, method: Callable[..., Any], request: Any, timeout: float) -> Any:
        if isinstance(request, v1.GetStatusRequest):
            # Only this call has a response if no process leads. It changes nothing, and has the version too.
            status: v1.Status = method(request, timeout=timeout)
            self._check(status.engine)
            return status
        if not self._is_checked:
            service = Stub(self._channel, v1.DESCRIPTOR, "EngineService")
            self._check(service.GetEngine(v1.GetEngineRequest(), timeout=timeout))
            self._is_checked = True
        return method(request, timeout=timeout)

    def _check(self, engine: v1.Engine) -> None:
        if reason := why_too_old(self._endpoint, engine.version, "command line", __version__):
            raise FailedPreconditionError(reason)
