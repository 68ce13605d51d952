"""Joint requests: combine what many tasks ask a cluster at the same time into few requests.

When hundreds of mirror topics take the same step, each one would otherwise wait for the requests of all others. So a
step is written for one topic, and the functions that it calls use `jointly` or `shared`.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Coroutine, Hashable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar
from weakref import WeakValueDictionary

from clusterlink_engine.base.errors import ClusterlinkError

Item = TypeVar("Item")
Response = TypeVar("Response")

# Maximum number of resources in one request, so that brokers and the event loop can do other work in between.
_TOGETHER = 100


@dataclass(frozen=True, slots=True, eq=False)
class _Call(Generic[Item, Response]):
    name: str
    item: Item
    response: "asyncio.Future[Response]"


class JointRequests(Generic[Item, Response]):
    """Requests of one kind to one cluster. There is at most one at a time, with everything that was asked for meanwhile.

    Callers that ask for the same share one response.
    """

    def __init__(
        self,
        send: Callable[[Mapping[str, Item]], Coroutine[Any, Any, Mapping[str, Response | ClusterlinkError]]],
        most: float = _TOGETHER,
    ) -> None:
        """Configure the requests.

        Args:
            send: Sends one request for several resources, by name. Returns the response or the error for each of them,
                and raises if the whole request failed.
            most: Maximum number of resources. Use `inf` if a request costs the same for any number.
        """
        self._send, self._most = send, most
        self._waiting: list[_Call[Item, Response]] = []
        # Calls of the request that is being sent, and its task.
        self._current: Collection[_Call[Item, Response]] = ()
        self._request: asyncio.Task[Mapping[str, Response | ClusterlinkError]] | None = None
        self._sender: asyncio.Task[None] | None = None

    async def ask(self, name: str, item: Item) -> Response:
        """Include a resource in the next request, and return its response.

        If all callers of a request are cancelled, the request is cancelled, too. Otherwise a process that does not lead
        any more could still change a topic as soon as it reaches the cluster.

        Raises:
            ClusterlinkError: The error for this resource, or that of the whole request.
        """
        loop = asyncio.get_running_loop()
        response: asyncio.Future[Response] = loop.create_future()
        self._waiting.append(_Call(name, item, response))
        if self._sender is None or self._sender.done():
            self._sender = loop.create_task(self._send_all(), name="joint requests")
        try:
            return await response
        finally:
            if self._request is not None and all(call.response.done() for call in self._current):
                self._request.cancel()

    async def _send_all(self) -> None:
        """Send requests until no call is waiting."""
        while self._waiting:
            calls: dict[str, list[_Call[Item, Response]]] = {}
            later: list[_Call[Item, Response]] = []
            postponed: set[str] = set()
            for call in self._waiting:
                if call.response.done():
                    continue  # The caller was cancelled.
                same, may_go = calls.get(call.name), call.name not in postponed
                if may_go and same is None and len(calls) < self._most:
                    calls[call.name] = [call]
                elif may_go and same is not None and same[0].item == call.item:
                    same.append(call)
                else:
                    # A request can contain each resource only once. Later calls for it wait, too, because the last value
                    # counts if a setting is changed and changed back.
                    later.append(call)
                    postponed.add(call.name)
            self._waiting = later
            if calls:
                await self._respond(calls)

    async def _respond(self, calls: Mapping[str, Sequence[_Call[Item, Response]]]) -> None:
        request = asyncio.create_task(self._send({name: same[0].item for name, same in calls.items()}))
        self._current, self._request = [call for same in calls.values() for call in same], request
        try:
            await asyncio.wait({request})
        finally:
            self._current, self._request = (), None
            request.cancel()  # This has an effect only if the sender itself is cancelled.
        if request.cancelled():
            return
        try:
            responses = request.result()
            results = [(call.response, responses[name]) for name, same in calls.items() for call in same]
        except Exception as error:
            for same in calls.values():
                for call in same:
                    _fail(call.response, error)
            return
        for response, result in results:
            if isinstance(result, ClusterlinkError):
                _fail(response, result)
            elif not response.done():
                response.set_result(result)


# Only those that have callers.
_IN_USE: WeakValueDictionary[Hashable, JointRequests[Any, Any]] = WeakValueDictionary()


def jointly(
    send: Callable[..., Coroutine[Any, Any, Mapping[str, Response | ClusterlinkError]]],
    *arguments: Hashable,
    most: float = _TOGETHER,
) -> JointRequests[Any, Response]:
    """Return the requests that all callers share who name this function and its first arguments, such as the cluster."""
    key = send, *arguments
    return _IN_USE.get(key) or _IN_USE.setdefault(key, JointRequests(partial(send, *arguments), most))


async def shared(read: Callable[..., Awaitable[Response]], *arguments: Hashable) -> Response:
    """Call a function once for all who ask at the same time. The call begins after each of them has asked."""
    found: Response = await jointly(_once, read, *arguments).ask("", None)
    return found


async def _once(read: Callable[..., Awaitable[Any]], *arguments: Any) -> dict[str, Any]:
    return {"": await read(*arguments[:-1])}  # The last argument has the names of the callers.


def _fail(response: "asyncio.Future[Response]", error: Exception) -> None:
    if not response.done():
        # Each caller adds its own traceback.
        response.set_exception(error.again() if isinstance(error, ClusterlinkError) else error)
