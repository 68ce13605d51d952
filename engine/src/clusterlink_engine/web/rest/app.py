"""The routes below `/kafka/v3`, and the steps that all of them share."""

import json
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from http import HTTPStatus

from grpc import StatusCode
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from clusterlink_engine.api.access import Caller
from clusterlink_engine.api.errors import FailedCall, refusal_of
from clusterlink_engine.base.errors import ClusterlinkError, PermissionDeniedError, UnauthenticatedError
from clusterlink_engine.settings import Http
from clusterlink_engine.web.backend import JSON, Backend, require_json
from clusterlink_engine.web.rest import links, mirrors
from clusterlink_engine.web.rest.call import Call, Client, root_of
from clusterlink_engine.web.rest.documents import Document, Listing
from clusterlink_engine.web.rest.errors import ErrorResponse, RefusedError, failure_of
from clusterlink_proto import v1

Reply = Document | Listing | ErrorResponse | HTTPStatus
Handler = Callable[[Call], Awaitable[Reply]]

_ROOT = "/kafka/v3"

# Not 404, which clients take for an object that was deleted.
_NOT_SERVED = FailedCall(
    StatusCode.UNIMPLEMENTED,
    "The engine does not serve this route of Kafka REST v3, but only those for links and mirror topics.",
)


def routes(http: Http) -> Mapping[str, Handler]:
    """Return the function of each route, by its method and its path below `/kafka/v3`. The first match applies."""
    cluster, configs = "/clusters/{cluster}", links.Configs()
    link = f"{cluster}/links/{{link}}"
    return {
        "GET /clusters": _list_clusters,
        f"GET {cluster}": _get_cluster,
        f"GET {cluster}/links": links.list_all,
        f"POST {cluster}/links": links.create,
        f"GET {link}": links.get,
        f"DELETE {link}": links.delete,
        f"GET {link}/configs": configs.list_all,
        f"PUT {link}/configs:alter": configs.alter,
        f"GET {link}/configs/{{name}}": configs.get,
        f"PUT {link}/configs/{{name}}": configs.put,
        f"DELETE {link}/configs/{{name}}": configs.delete,
        f"GET {cluster}/links/-/mirrors": mirrors.list_all,
        f"GET {link}/mirrors": mirrors.list_all,
        f"POST {link}/mirrors": mirrors.create,
        f"GET {link}/mirrors/{{topic}}": mirrors.get,
        **{
            f"POST {link}/mirrors:{name}": partial(mirrors.change, action=action)
            for name, action in mirrors.ACTIONS.items()
        },
        f"GET {cluster}/topics": _list_topics,
        f"DELETE {cluster}/topics/{{topic}}": partial(mirrors.delete, deletes_stopped=http.rest_deletes_stopped_topics),
    }


async def _list_clusters(call: Call) -> Listing:
    return Listing("KafkaClusterList", [call.documents.cluster()])


async def _get_cluster(call: Call) -> Document:
    return call.documents.cluster()


async def _list_topics(call: Call) -> Listing:
    """List the names of all topics. kcp checks them before it creates mirror topics."""
    call.require_local()
    found: v1.ListLocalTopicsResponse = await call.client.send(v1.ListLocalTopicsRequest())
    return Listing("KafkaTopicList", map(call.documents.topic, found.names))


def served_routes(backend: Backend, http: Http) -> Iterator[Route]:
    """Yield the routes for the web application. Together they take every request below `/kafka/v3/`."""
    for route, handler in routes(http).items():
        method, path = route.split()
        endpoint = _Endpoint(backend, handler)
        for slash in ("", "/"):  # kcp adds a slash to some paths.
            yield Route(f"{_ROOT}{path}{slash}", endpoint, methods=[method])
    yield Route(f"{_ROOT}/{{other:path}}", _Endpoint(backend, None))


class _Endpoint:
    """ASGI application for one route. Without a handler, it tells an authenticated caller that a route is not served."""

    def __init__(self, backend: Backend, handler: Handler | None) -> None:
        self._backend = backend
        self._handler = handler

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle a request with the same limits as a call of the API as JSON."""
        request, backend = Request(scope, receive), self._backend
        path = request.path_params
        try:
            caller = self._identify(request)
            if self._handler is None or request.method == "HEAD":  # Starlette adds HEAD to each GET.
                raise RefusedError(_NOT_SERVED)
            body = await backend.read(request, caller)
            if body:
                require_json(request.headers)
            with backend.gate.slot(caller):
                client = Client(backend, caller)
                view = await client.view(path.get("cluster"), request.headers.get("user-agent", ""))
                reply = await self._handler(Call(client, request, path, body, view))
                async with backend.turns:
                    response = _response(reply, request)
                del reply  # It can be as large as the response.
                await backend.respond(caller, response, send)
        except (ClusterlinkError, RefusedError) as error:
            refusal = error.refusal if isinstance(error, RefusedError) else refusal_of(error)
            await _response(failure_of(refusal), request)(scope, receive, send)

    def _identify(self, request: Request) -> Caller:
        # A browser can remember Basic credentials, and send them with requests that other websites cause.
        if "origin" in request.headers:
            raise PermissionDeniedError("Kafka REST v3 refuses calls from browsers.", reason="OTHER_ORIGIN")
        try:
            return self._backend.identify(request, allows_basic=True)
        except UnauthenticatedError as error:
            if "confluent-identity-pool-id" not in request.headers:
                raise
            raise UnauthenticatedError(
                "Authentication failed: the engine accepts no tokens of identity providers. Use the name of a token in "
                "api.tokens as the key, and that token as the secret."
            ) from error


def _response(reply: Reply, request: Request) -> Response:
    match reply:
        case HTTPStatus():
            return Response(status_code=reply)
        case ErrorResponse():
            # With the scheme Basic, browsers would ask for credentials and remember them.
            headers = {"www-authenticate": "Bearer"} if reply.status is HTTPStatus.UNAUTHORIZED else {}
            content = json.dumps({"error_code": reply.error_code, "message": reply.message})
            return Response(content, reply.status, headers, JSON)
        case Listing():
            url = root_of(request) + request.scope["path"].removeprefix(_ROOT)
            return Response(reply.to_json(url), media_type=JSON)
    return Response(json.dumps(reply), media_type=JSON)
