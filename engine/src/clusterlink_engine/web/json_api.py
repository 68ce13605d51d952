"""The API as JSON over HTTP: `POST /api/{service}/{method}`."""

import json
from functools import partial
from http import HTTPStatus
from typing import Any

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from grpc import StatusCode
from starlette.datastructures import Headers
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from clusterlink_engine.api.errors import FailedCall, plain_error, refusal_of
from clusterlink_engine.api.plain import from_plain, to_json
from clusterlink_engine.api.record_lines import lines
from clusterlink_engine.api.request_limits import admit_list, check_sizes
from clusterlink_engine.base.errors import ClusterlinkError, InvalidArgumentError, NotFoundError, PermissionDeniedError
from clusterlink_engine.web.backend import JSON, Backend, require_json
from clusterlink_proto import v1

_JSON_LINES = "application/jsonl"

_STATUSES = {
    StatusCode.INVALID_ARGUMENT: HTTPStatus.BAD_REQUEST,
    StatusCode.UNAUTHENTICATED: HTTPStatus.UNAUTHORIZED,
    StatusCode.PERMISSION_DENIED: HTTPStatus.FORBIDDEN,
    StatusCode.NOT_FOUND: HTTPStatus.NOT_FOUND,
    StatusCode.ALREADY_EXISTS: HTTPStatus.CONFLICT,
    StatusCode.FAILED_PRECONDITION: HTTPStatus.CONFLICT,
    StatusCode.RESOURCE_EXHAUSTED: HTTPStatus.TOO_MANY_REQUESTS,
    StatusCode.UNIMPLEMENTED: HTTPStatus.NOT_IMPLEMENTED,
    StatusCode.UNAVAILABLE: HTTPStatus.SERVICE_UNAVAILABLE,
    StatusCode.DEADLINE_EXCEEDED: HTTPStatus.GATEWAY_TIMEOUT,
}


class JsonApi:
    """ASGI application that executes one method of the API for each request."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle a request. The caller is identified before the request is read.

        The call occupies a slot until the client has received the response, because large responses
        take memory until then.
        """
        request, backend = Request(scope, receive), self._backend
        try:
            caller = backend.identify(request)
            service, method = _method(request)
            check_sender(request.headers)
            body = await backend.read(request, caller)
            with backend.gate.slot(caller):
                async with backend.turns:
                    kind = GetMessageClass(method.input_type)
                    message = from_plain(_parsed(body), kind, partial(admit_list, kind))
                    check_sizes(message)
                reply = await backend.execute(caller, service.name, method.name, message)
                async with backend.turns:
                    response = _response(reply, request.headers)
                del reply  # It can be as large as the response.
                await backend.respond(caller, response, send)
        except ClusterlinkError as error:
            await error_response(refusal_of(error))(scope, receive, send)


def check_sender(headers: Headers) -> None:
    """Refuse calls that the page of another website can send.

    Browsers send client certificates with such calls, and without tokens every caller is an admin.
    But they add the header `Origin`. A call with a token needs no check, because other pages do not
    have it. A proxy in front of the engine may then change the header `Host`.

    Raises:
        PermissionDeniedError: Another website has sent the call.
        InvalidArgumentError: The content is not marked as JSON. Browsers send such calls to other
            websites without asking first.
    """
    origin = headers.get("origin")
    is_same = origin is None or origin.partition("://")[2].lower() == headers.get("host", "").lower()
    if not is_same and "authorization" not in headers:
        raise PermissionDeniedError(f"Calls from other websites ({origin}) are refused.", reason="OTHER_ORIGIN")
    require_json(headers)


def error_response(refusal: FailedCall) -> Response:
    """Return the response for a call that failed."""
    status = _STATUSES.get(refusal.code, HTTPStatus.INTERNAL_SERVER_ERROR)
    headers = {"www-authenticate": "Bearer"} if status is HTTPStatus.UNAUTHORIZED else {}
    return Response(json.dumps(plain_error(refusal)), status, headers, JSON)


def _response(response: Message | FailedCall, headers: Headers) -> Response:
    if isinstance(response, FailedCall):
        return error_response(response)
    if headers.get("accept") == _JSON_LINES and isinstance(response, v1.ReadRecordSetResponse):
        return _part_of_file(response)
    return Response(to_json(response), media_type=JSON)


def _part_of_file(page: v1.ReadRecordSetResponse) -> Response:
    """Return records as `set-aside save` writes them, with the position for the next request in a header, or -1 at the end.

    The console joins the parts. So the engine never has a whole file in memory, and the limits of the API apply to each part.
    """
    position = page.next_position if page.HasField("next_position") else -1
    return Response("".join(lines(page)), headers={"next-offset": str(position)}, media_type=_JSON_LINES)


def _method(request: Request) -> tuple[Any, Any]:
    """Return the descriptors of the service and the method that the path names."""
    if request.method != "POST":
        raise HTTPException(HTTPStatus.METHOD_NOT_ALLOWED, "Call the methods of the API with POST.", {"allow": "POST"})
    service_name, _, name = request.path_params["method"].partition("/")
    # The maps of protobuf ignore everything after a NUL character.
    service = dict(v1.DESCRIPTOR.services_by_name).get(service_name)
    method = dict(service.methods_by_name).get(name) if service is not None else None
    if method is None:
        raise NotFoundError(f"{request.url.path}: the API has no such method.")
    return service, method


def _parsed(body: bytes) -> object:
    try:
        return json.loads(body or b"{}")
    except (ValueError, RecursionError) as error:
        raise InvalidArgumentError(f"The request is not valid JSON: {error}") from error
