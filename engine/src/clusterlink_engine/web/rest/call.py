"""One request of an authenticated caller, and its way to the API."""

from collections.abc import Mapping
from typing import Any

from starlette.requests import Request

from clusterlink_engine.api.access import Caller
from clusterlink_engine.api.errors import FailedCall
from clusterlink_engine.api.request_limits import check_sizes
from clusterlink_engine.base.errors import FailedPreconditionError, InvalidArgumentError, NotFoundError
from clusterlink_engine.web.backend import Backend
from clusterlink_engine.web.rest import bodies
from clusterlink_engine.web.rest.documents import Documents
from clusterlink_engine.web.rest.errors import MALFORMED, RefusedError
from clusterlink_engine.web.rest.view import ClusterView
from clusterlink_proto import v1
from clusterlink_proto.rpc import method_for


class Client:
    """Calls methods of the API with the role of a caller.

    Attributes:
        turns: See `Backend`.
    """

    def __init__(self, backend: Backend, caller: Caller) -> None:
        self._backend = backend
        self._caller = caller
        self.turns = backend.turns

    async def send(self, request: Any) -> Any:
        """Call the method that takes a request, and return its response.

        Raises:
            RequestError: The request is too large, or the role of the caller is not sufficient.
            RefusedError: The method has failed.
        """
        async with self.turns:
            check_sizes(request)
        method = method_for(request.DESCRIPTOR)
        response = await self._backend.execute(self._caller, method.containing_service.name, method.name, request)
        if isinstance(response, FailedCall):
            raise RefusedError(response)
        return response

    async def links(self, view: ClusterView) -> list[v1.Link]:
        """Return the links of a cluster."""
        found: v1.ListLinksResponse = await self.send(v1.ListLinksRequest())
        return [link for link in found.links if view.has_link(link)]

    async def view(self, cluster_id: str | None, user_agent: str) -> ClusterView:
        """Return the cluster with this id, or the local cluster for None.

        Raises:
            NotFoundError: The engine does not serve this cluster.
        """
        engine: v1.Engine = await self.send(v1.GetEngineRequest())
        local_id = engine.local_cluster_id
        view = ClusterView(cluster_id or local_id, local_id, "terraform-provider-confluent" in user_agent)
        if not view.is_local and not await self.links(view):
            raise NotFoundError(
                f'The engine serves the cluster "{local_id}" and the remote clusters of its BIDIRECTIONAL links, but '
                f'not "{cluster_id}". Correct the cluster id.',
                reason="CLUSTER_NOT_FOUND",
            )
        return view


class Call:
    """Request with its route and its cluster.

    Attributes:
        client: The API.
        path: Parameters in the path.
        query: Parameters in the query.
        view: Cluster in the path.
        documents: Describes the objects of that cluster.
    """

    def __init__(
        self, client: Client, request: Request, path: Mapping[str, str], body: bytes, view: ClusterView
    ) -> None:
        self._body = body
        self.client = client
        self.path = path
        self.query = request.query_params
        self.view = view
        self.documents = Documents(view, root_of(request))

    def flag(self, name: str, *, default: bool = False) -> bool:
        """Return a boolean parameter of the query.

        Raises:
            InvalidArgumentError: It has another value. Otherwise a mistyped dry run would be executed.
        """
        given = {value.lower() for value in self.query.getlist(name)}
        if given not in (set(), {"true"}, {"false"}):
            raise InvalidArgumentError(f"The parameter {name} must be either true or false.", reason=MALFORMED)
        return "true" in given if given else default

    @property
    def validate_only(self) -> bool:
        """Whether the request must change nothing."""
        return self.flag("validate_only")

    async def body(self, kind: type[bodies.B]) -> bodies.B:
        """Return the body. See `bodies.parse`."""
        async with self.client.turns:
            return bodies.parse(kind, self._body)

    async def link(self) -> v1.Link:
        """Return the link in the path.

        Raises:
            NotFoundError: The link does not lead to the cluster in the path.
            RefusedError: The link does not exist.
        """
        link: v1.Link = await self.client.send(v1.GetLinkRequest(name=self.path["link"]))
        if not self.view.has_link(link):
            raise NotFoundError(
                f'The link "{link.name}" is not a BIDIRECTIONAL link to the cluster "{self.view.cluster_id}".',
                reason="LINK_NOT_FOUND",
            )
        return link

    def require_local(self) -> None:
        """Raise FailedPreconditionError unless the cluster in the path is the local one."""
        if not self.view.is_local:
            raise FailedPreconditionError(
                f'The engine serves this request only for the cluster "{self.view.local_id}"; use that id. One '
                "BIDIRECTIONAL link there is enough to reverse mirror topics.",
                reason="OTHER_CLUSTER",
            )


def root_of(request: Request) -> str:
    """Return the URL of `/kafka/v3`, as the client has written it."""
    return f"{request.scope['scheme']}://{request.headers.get('host', '')}/kafka/v3"
