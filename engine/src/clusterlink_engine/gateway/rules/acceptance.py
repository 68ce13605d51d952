"""Only what a broker has accepted counts as use or as an arrival.

The gateway knows no ACLs. Without these questions to the broker, any login could make a switchover move a group or a
transactional id, or end the barrier of a group early.
"""

from collections.abc import Generator
from typing import Any

from kafka.protocol.consumer.group import HeartbeatRequest, HeartbeatResponse

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Frame, Held, Request, Send
from clusterlink_engine.gateway.patching import rewriter
from clusterlink_engine.wire.error_codes import Code

_NO_ERROR = bytes(2)
_OBSTACLES = (
    Code.GROUP_AUTHORIZATION_FAILED,
    Code.NOT_COORDINATOR,
    Code.COORDINATOR_NOT_AVAILABLE,
    Code.COORDINATOR_LOAD_IN_PROGRESS,
)


def coordinator_error(group: str) -> Generator[Send, Frame, int]:
    """Return why the client cannot be a member of a group at the broker of its connection now, or 0 if it can.

    A migrating member is told to give up its partitions only if it can. Otherwise its last commit would be lost.

    The question is a heartbeat without a member. It changes nothing, and a broker first checks the permission to read
    the group. An OffsetFetch would need only the permission to describe it.
    """
    request = Request.of(HeartbeatRequest(version=0, group_id=group, generation_id=-1, member_id=""))
    error: int = request.decode_response(HeartbeatResponse, (yield Send(request.frame))).error_code
    if not error:
        return Code.COORDINATOR_LOAD_IN_PROGRESS  # Only then does a coordinator accept every heartbeat.
    return error if error in _OBSTACLES else Code.NONE


def may_join(client: Client, group: str) -> Generator[Send, Frame, bool]:
    """Return whether a client has the permission to be a member of a group."""
    if group in client.members:
        return True
    error = yield from coordinator_error(group)
    return error != Code.GROUP_AUTHORIZATION_FAILED


def send_partitions(
    frame: Frame, kind: Held, response: Any, version: int, step: type[Send] = Send
) -> Generator[Send, Frame, tuple[Frame, bool]]:
    """Send a request with partitions. Return the response, and whether the broker has accepted any of them."""
    errors: set[bytes] = set()

    def note(error: bytes) -> bytes:
        errors.add(error)
        return error

    rewrite = rewriter(response, version, {"error_code": note, "partition_error_code": note})
    received = yield step(frame, kind, rewrite=rewrite)
    return received, _NO_ERROR in errors
