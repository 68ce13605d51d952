"""The few Kafka messages that the relay reads or changes. A frame is a message without its size."""

import struct
from collections.abc import Callable
from typing import Any, NamedTuple

from kafka.protocol.metadata import ApiVersionsResponse, FindCoordinatorResponse, MetadataResponse

PRODUCE, FETCH, METADATA, FIND_COORDINATOR = 0, 1, 3, 10
SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE = 17, 18, 36

# Newer versions of Produce and Fetch name the address of a new leader (KIP-951), which would lead around the relay.
# The other limits leave one format to handle.
_MAX_VERSIONS = {PRODUCE: 9, FETCH: 15, METADATA: 12, FIND_COORDINATOR: 2, SASL_AUTHENTICATE: 1}

_HEADER = struct.Struct(">hhih")
_CLIENT_ID = b"clusterlink"

Redirect = Callable[[str, int], tuple[str, int]]


class Header(NamedTuple):
    """Header of a request, with the position of what follows the client id."""

    api_key: int
    version: int
    correlation: int
    end: int

    @classmethod
    def of(cls, request: bytes) -> "Header":
        """Read the header of a request."""
        api_key, version, correlation, client_id_size = _HEADER.unpack_from(request)
        return cls(api_key, version, correlation, _HEADER.size + max(client_id_size, 0))


def request_frame(header: Header, message: Any) -> bytes:
    """Encode a request without tagged fields that takes the place of another one."""
    start = _HEADER.pack(message.API_KEY, header.version, header.correlation, len(_CLIENT_ID))
    return start + _CLIENT_ID + bytes(message.encode(version=header.version))


def response_frame(header: Header, message: Any) -> bytes:
    """Encode a response without tagged fields."""
    return header.correlation.to_bytes(4, "big", signed=True) + bytes(message.encode(version=header.version))


def redirected(header: Header, response: bytes, redirect: Redirect) -> bytes:
    """Return a response that leads the client only to addresses of the relay.

    Args:
        header: Header of the request.
        response: Response of the broker.
        redirect: Returns the address of the relay for the address of a broker.
    """
    start, version = 4, header.version
    if header.api_key == API_VERSIONS and response[4:6] == b"\0\0":
        message = ApiVersionsResponse.decode(response[start:], version=version)
        for api in message.api_keys:
            api.max_version = min(api.max_version, _MAX_VERSIONS.get(api.api_key, api.max_version))
        # The relay has a login of its own, even if the broker has none.
        for key in {SASL_HANDSHAKE, SASL_AUTHENTICATE} - {api.api_key for api in message.api_keys}:
            message.api_keys.append(ApiVersionsResponse.ApiVersion(api_key=key, min_version=0, max_version=1))
    elif header.api_key == METADATA:
        start += version >= 9  # The empty tagged fields of the header.
        message = MetadataResponse.decode(response[start:], version=version)
        for broker in message.brokers:
            broker.host, broker.port = redirect(broker.host, broker.port)
    elif header.api_key == FIND_COORDINATOR:
        message = FindCoordinatorResponse.decode(response[start:], version=version)
        if not message.error_code:
            message.host, message.port = redirect(message.host, message.port)
    else:
        return response
    message._header = None  # noqa: SLF001 - kafka-python needs it to encode, and does not set it when it decodes
    return response[:start] + bytes(message.encode(version=version))
