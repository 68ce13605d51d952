"""The unfinished requests of one connection. It runs their rules, and keeps the responses in order. No I/O.

A broker processes the requests of a connection one after another. So a request can start as soon as all earlier ones
have taken their last step, a `Forward`. Only the last request can therefore be held, or in a longer conversation.
"""

from collections import deque
from collections.abc import Callable
from time import monotonic
from typing import Final

from clusterlink_engine.gateway.exchange import Exchange, Forward, Frame, Held, RefusalError, Reply, Send
from clusterlink_engine.gateway.holds import Holds
from clusterlink_engine.gateway.traffic import Traffic
from clusterlink_engine.wire.connection import MAX_RESPONSE_BYTES
from clusterlink_engine.wire.framing import SIZE

MAX_IN_FLIGHT: Final = 32
"""Maximum number of unfinished requests of a connection. A hold has to wait until the broker has processed them all."""

_SIZE_BYTES: Final = 4


class _Turn:
    """One request.

    Attributes:
        exchange: Its rule. None once that has ended.
        sent: Step whose response has not arrived completely.
        response: Result of the rule, until the earlier requests have their responses.
        seconds: Time that the gateway has spent on it.
    """

    def __init__(self, exchange: Exchange, size: int) -> None:
        self.exchange: Exchange | None = exchange
        self.size = size
        self.sent: Send | None = None
        self.response: Frame | None = None
        self.seconds = 0.0


class Pipeline:
    """Requests between a client and a broker. All methods pass on the errors of rules.

    Attributes:
        request_bytes: Size of the unfinished requests.
        writes: Number of requests in flight for which a hold waits.
    """

    def __init__(
        self, holds: Holds, traffic: Traffic, to_broker: Callable[[Frame], None], to_client: Callable[[Frame], None]
    ) -> None:
        self.request_bytes = self.writes = 0
        self._holds = holds
        self._traffic = traffic
        self._to_broker = to_broker
        self._to_client = to_client
        self._turns: deque[_Turn] = deque()
        self._response = bytearray()  # Beginning of a response that a rule reads, or of the size of any response.
        self._missing = -1  # Bytes of the response. -1 until its size is known.

    @property
    def is_empty(self) -> bool:
        """Whether every request has its response."""
        return not self._turns

    @property
    def has_room(self) -> bool:
        """Whether another request can start."""
        if not self._turns:
            return True
        last = self._turns[-1]
        return len(self._turns) < MAX_IN_FLIGHT and (last.exchange is None or isinstance(last.sent, Forward))

    @property
    def is_held(self) -> bool:
        """Whether the last request waits for `wake`."""
        return bool(self._turns) and self._turns[-1].exchange is not None and self._turns[-1].sent is None

    @property
    def awaits_broker(self) -> bool:
        """Whether a request is in flight."""
        return bool(self._turns) and self._turns[0].sent is not None

    @property
    def is_polling(self) -> bool:
        """Whether the last request is a read that the broker can delay, such as a Fetch."""
        sent = self._turns[-1].sent if self._turns else None
        return sent is not None and sent.kind is None and sent.reply is Reply.RELAY and not isinstance(sent, Forward)

    @property
    def response_bytes(self) -> int:
        """Size of the unfinished response in memory."""
        return len(self._response)

    def start(self, exchange: Exchange, size: int) -> None:
        """Run the rule of a request of `size` bytes until it waits. A request of the gateway itself has size 0."""
        turn = _Turn(exchange, size)
        self._turns.append(turn)
        self.request_bytes += size
        self._step(turn, None, monotonic())

    def wake(self) -> None:
        """Continue the held request, if there is one."""
        if self.is_held:
            self._step(self._turns[-1], b"", monotonic())

    def receive(self, data: memoryview) -> None:
        """Take bytes from the broker.

        Raises:
            RefusalError: They are not a response.
        """
        at = 0
        while at < len(data):
            turn = self._turns[0] if self._turns else None
            if turn is None or turn.sent is None:
                raise RefusalError(
                    "its broker has sent a response without a request; check the use of TLS in the settings"
                )
            began, head = monotonic(), b""
            if self._missing < 0:
                if self._response or len(data) - at < _SIZE_BYTES:
                    head, self._response = bytes(self._response), bytearray()
                    if len(head) + len(data) - at < _SIZE_BYTES:
                        self._response += head + bytes(data[at:])
                        return
                    size: int = SIZE.unpack(head + bytes(data[at : at + _SIZE_BYTES - len(head)]))[0]
                else:
                    size = SIZE.unpack_from(data, at)[0]
                if size < 0 or (turn.sent.reply is Reply.READ and size > MAX_RESPONSE_BYTES):
                    raise RefusalError(
                        "its broker has sent a response of an impossible size; check the use of TLS in the settings"
                    )
                self._missing = _SIZE_BYTES + size - len(head)
            end = min(at + self._missing, len(data))
            self._missing -= end - at
            self._take(turn, turn.sent, head + data[at:end].tobytes(), began)
            at = end

    def cancel(self) -> None:
        """End all rules. The responses in flight are still counted when they arrive, and dropped."""
        for turn in self._turns:
            sent = turn.sent
            turn.exchange, turn.response, turn.size = None, None, 0
            turn.sent = None if sent is None else Send(b"", sent.kind, Reply.RELAY)
        self.request_bytes = 0
        if self._missing >= 0:
            self._response = bytearray()
        self._deliver()

    def forget(self) -> list[Held]:
        """Drop all requests, and return the kinds of those that still count as in flight."""
        kinds = [turn.sent.kind for turn in self._turns if turn.sent is not None and turn.sent.kind is not None]
        self._turns.clear()
        self._response = bytearray()
        self.request_bytes = self.writes = 0
        return kinds

    def _take(self, turn: _Turn, sent: Send, data: bytes, began: float) -> None:
        """Pass on a chunk of a response, and continue the rule after the last one."""
        chunk: Frame = data if sent.rewrite is None else sent.rewrite(data)
        if sent.reply is Reply.READ:
            self._response += chunk
        elif turn.exchange is not None:
            self._to_client(chunk)
        if self._missing:
            turn.seconds += monotonic() - began
            return
        response: Frame = b""
        if sent.reply is Reply.READ:
            response, self._response = self._response, bytearray()
        self._missing, turn.sent = -1, None
        if sent.kind is not None:
            self._holds.in_flight[sent.kind] -= 1
            self.writes -= 1
        self._step(turn, response, began)

    def _step(self, turn: _Turn, response: Frame | None, began: float) -> None:
        """Run a rule until it waits or ends. After an error, it has ended."""
        exchange, turn.exchange = turn.exchange, None
        while exchange is not None:
            try:
                step = next(exchange) if response is None else exchange.send(response)
            except StopIteration as end:
                turn.response = end.value
                break
            if turn is not self._turns[-1]:
                raise RuntimeError("a rule has taken a step after its Forward")
            if step is not None:
                self._to_broker(step.frame)
            if step is None or step.reply is not Reply.NONE:
                turn.exchange, turn.sent = exchange, step
                if step is not None and step.kind is not None:
                    self._holds.in_flight[step.kind] += 1
                    self.writes += 1
                break
            response = b""
        turn.seconds += monotonic() - began
        self._deliver()

    def _deliver(self) -> None:
        """Give the client the responses that no earlier request is in front of."""
        turns = self._turns
        while turns and turns[0].exchange is None and turns[0].sent is None:
            turn = turns.popleft()
            self.request_bytes -= turn.size
            if turn.response is not None:
                self._to_client(turn.response)
            if turn.size:
                self._traffic.add_latency(turn.seconds)
