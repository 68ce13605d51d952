"""Messages that kafka-python does not provide, and that only the gateway needs. See `wire.protocol.messages`."""

from kafka.protocol.api_message import ApiMessage


class ConsumerGroupHeartbeatRequest(ApiMessage, load_json=__name__):  # type: ignore[misc,call-arg] # kafka-python has no type hints
    """Heartbeat of a member of a group of the new consumer protocol (KIP-848): API key 68, versions 0 and 1."""


class ConsumerGroupHeartbeatResponse(ApiMessage, load_json=__name__):  # type: ignore[misc,call-arg] # kafka-python has no type hints
    """Response with the epoch of the member, and with its assignment if that has changed."""
