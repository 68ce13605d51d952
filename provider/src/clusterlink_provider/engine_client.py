"""The client of the engine's API, with deadlines, retries and checks of the responses."""

import logging
import random
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeVar

import grpc
from google.protobuf.message import Message

from clusterlink_proto import v1
from clusterlink_proto.channel import PROVIDER, Tls, open_channel
from clusterlink_provider.engine_errors import EngineError, error_of_result, explain
from clusterlink_provider.framework.diagnostics import Diagnostics

M = TypeVar("M", bound=Message)
_log = logging.getLogger(__name__)

# Timeout of calls that only read the engine's memory.
READ_SECONDS: Final = 15.0
_ESTIMATE_SECONDS = 12.0  # The engine gives up after 10 s.
_OPERATION_SECONDS = 60.0  # The engine responds within half a minute.
_FIRST_DELAY_SECONDS = 0.2
_LONGEST_DELAY_SECONDS = 3.0
_OPTIONS: Final = (
    PROVIDER,
    ("grpc.max_receive_message_length", -1),
    ("grpc.max_send_message_length", -1),
    # Reconnect soon after the engine restarts. The default delays grow to two minutes.
    ("grpc.initial_reconnect_backoff_ms", 200),
    ("grpc.min_reconnect_backoff_ms", 200),
    ("grpc.max_reconnect_backoff_ms", 2000),
)
# Each method has its own type of request, so a request determines its method.
_METHODS: Final = {
    method.input_type.full_name: f"/{service.full_name}/{method.name}"
    for service in v1.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}


class EngineClient:
    """Client of one engine. It can be used from many threads."""

    def __init__(self, endpoint: str, *, token: str = "", tls: Tls | None = None, proxy: str = "") -> None:
        """Create a client without contacting the engine.

        Arguments and errors are those of `open_channel`.
        """
        self.endpoint = endpoint
        self._has_token = bool(token)
        self._tls = tls
        self._proxy = proxy
        self._stopping = threading.Event()
        self._channel = open_channel(endpoint, token=token, tls=tls, proxy=proxy, options=_OPTIONS)

    def stop(self) -> None:
        """Stop retrying. Calls that are in progress continue."""
        self._stopping.set()

    def wait(self, seconds: float) -> bool:
        """Wait between two polls, and return whether the user asked to stop. A stop ends the wait."""
        return self._stopping.wait(seconds)

    def get_engine(self, seconds: float) -> v1.Engine:
        """Return the engine's version, limits and local cluster."""
        return self._call(v1.GetEngineRequest(), v1.Engine, "read the engine's version", seconds)

    def get_status(self) -> v1.Status:
        """Return what needs attention."""
        return self._call(v1.GetStatusRequest(), v1.Status, "read the status", READ_SECONDS)

    def list_links(self) -> Sequence[v1.Link]:
        """Return all links."""
        return self._call(v1.ListLinksRequest(), v1.ListLinksResponse, "list the links", READ_SECONDS).links

    def list_source_topics(self, link: str, *, seconds: float) -> Sequence[str]:
        """Return the names of the topics of a link's remote cluster."""
        request = v1.ListSourceTopicsRequest(link=link)
        return self._call(request, v1.ListSourceTopicsResponse, "list the source topics", seconds, retry=False).names

    def get_link(self, name: str) -> v1.Link | None:
        """Return a link, or None if it does not exist."""
        request = v1.GetLinkRequest(name=name)
        return _if_found(lambda: self._call_for_link(request, name, f"read the link {name}", READ_SECONDS))

    def create_link(
        self, link: v1.Link, *, token: str, seconds: float, validate_only: bool = False, replaces: str = ""
    ) -> v1.Link:
        """Create a link. The token makes it safe to repeat the call.

        `replaces` is the name of a link that will be deleted afterwards.
        """
        request = v1.CreateLinkRequest(link=link, client_token=token, validate_only=validate_only, replaces=replaces)
        return self._call_for_link(request, link.name, f"create the link {link.name}", seconds)

    def update_link(
        self, link: v1.Link, mask: Sequence[str], *, seconds: float, validate_only: bool = False
    ) -> v1.Link:
        """Update the fields that the mask names."""
        request = v1.UpdateLinkRequest(link=link, validate_only=validate_only)
        request.update_mask.paths.extend(mask)
        return self._call_for_link(request, link.name, f"update the link {link.name}", seconds)

    def try_link_update(self, link: v1.Link, mask: Sequence[str], *, seconds: float) -> v1.Link:
        """Validate an update, including the connection to the remote cluster, without changing anything."""
        request = v1.UpdateLinkRequest(link=link, validate_only=True, contact_remote_cluster=True)
        request.update_mask.paths.extend(mask)
        return self._call(request, v1.Link, f"check the link {link.name}", seconds, retry=False)

    def check_link(self, name: str, source_topics: Sequence[str], *, seconds: float) -> Sequence[v1.LinkCheck]:
        """Check what an existing link needs, within 1 to 60 seconds."""
        request = v1.CheckLinkRequest(name=name, source_topics=source_topics, timeout_ms=round(seconds * 1000))
        return self._call(request, v1.CheckLinkResponse, f"check the link {name}", seconds + READ_SECONDS).checks

    def check_new_link(self, link: v1.Link, *, seconds: int, response_seconds: float) -> Sequence[v1.LinkCheck]:
        """Check what a new link would need, without creating it.

        Args:
            link: Link to check.
            seconds: Time limit of the check, in whole seconds.
            response_seconds: Additional time to wait for the response.
        """
        request = v1.CheckNewLinkRequest(link=link, timeout_ms=seconds * 1000)
        action = f"check the link {link.name}"
        return self._call(request, v1.CheckLinkResponse, action, seconds + response_seconds, retry=False).checks

    def estimate(self, request: v1.EstimateCopyRequest | v1.EstimateNewLinkRequest) -> v1.CopyEstimate | None:
        """Return the cost of a copy, or None if the call fails."""
        try:
            return self._call(request, v1.CopyEstimate, "estimate a copy", _ESTIMATE_SECONDS, retry=False)
        except EngineError as error:
            _log.info("the copy was not estimated: %s", error.message)
            return None

    def set_link_paused(self, name: str, paused: bool, *, seconds: float) -> v1.Link:
        """Pause or resume a link."""
        if paused:
            return self._call_for_link(v1.PauseLinkRequest(name=name), name, f"pause the link {name}", seconds)
        return self._call_for_link(v1.ResumeLinkRequest(name=name), name, f"resume the link {name}", seconds)

    def delete_link(self, name: str, *, seconds: float, detach: bool = False) -> v1.DeleteLinkResponse | None:
        """Delete a link, and with `detach` its automatic mirror topics. A link that does not exist is not an error."""
        request = v1.DeleteLinkRequest(name=name, detach_automatic_mirror_topics=detach)
        return _if_found(lambda: self._call(request, v1.DeleteLinkResponse, f"delete the link {name}", seconds))

    def list_consumer_groups(self, link: str, mirror_topic: str) -> v1.ListConsumerGroupsResponse:
        """Return the groups whose offsets a link has copied. An empty `mirror_topic` matches all."""
        request = v1.ListConsumerGroupsRequest(link=link, mirror_topic=mirror_topic)
        action = f"list the consumer groups of the link {link}"
        return self._call(request, v1.ListConsumerGroupsResponse, action, READ_SECONDS)

    def get_link_readiness(self, request: v1.GetLinkReadinessRequest) -> v1.LinkReadiness:
        """Return whether a link could be failed over now."""
        return self._call(request, v1.LinkReadiness, f"check the readiness of the link {request.link}", READ_SECONDS)

    def get_mirror_topic(self, name: str, link: str = "") -> v1.MirrorTopic | None:
        """Return a mirror topic, or None if it does not exist. An empty `link` matches every link."""
        request = v1.GetMirrorTopicRequest(name=name, link=link)
        return _if_found(lambda: self._call_for_topic(request, f"read the mirror topic {name}", READ_SECONDS))

    def list_mirror_topics(self, link: str = "", names: Sequence[str] = ()) -> Sequence[v1.MirrorTopic]:
        """Return the mirror topics of a link, or of all links. If there are names, return only those."""
        request = v1.ListMirrorTopicsRequest(link=link, names=names)
        action = f"list the mirror topics of the link {link}" if link else "list the mirror topics"
        return self._call(request, v1.ListMirrorTopicsResponse, action, READ_SECONDS).mirror_topics

    def create_mirror_topic(
        self, topic: v1.MirrorTopic, *, token: str, seconds: float, validate_only: bool = False, adopt: bool = False
    ) -> v1.MirrorTopic:
        """Create a mirror topic. The token makes it safe to repeat the call."""
        request = v1.CreateMirrorTopicRequest(
            mirror_topic=topic, client_token=token, validate_only=validate_only, direction=topic.direction, adopt=adopt
        )
        request.take_over_automatic = True
        action = f"create the mirror topic of {topic.source_topic} on the link {topic.link}"
        # A check during plan must be quick, so it is not retried.
        return self._call_for_topic(request, action, seconds, retry=not validate_only)

    def update_mirror_topic(
        self, topic: v1.MirrorTopic, mask: Sequence[str], *, seconds: float, validate_only: bool = False
    ) -> v1.MirrorTopic:
        """Update the fields that the mask names."""
        request = v1.UpdateMirrorTopicRequest(mirror_topic=topic, validate_only=validate_only)
        request.update_mask.paths.extend(mask)
        return self._call_for_topic(request, f"update the mirror topic {topic.name}", seconds)

    def set_mirror_topic_paused(self, name: str, link: str, paused: bool, *, seconds: float) -> v1.MirrorTopic:
        """Pause or resume a mirror topic."""
        action = v1.MIRROR_TOPIC_ACTION_PAUSE if paused else v1.MIRROR_TOPIC_ACTION_RESUME
        request = v1.ChangeMirrorTopicsRequest(action=action, link=link, names=[name])
        return self._change_topic(request, f"{'pause' if paused else 'resume'} the mirror topic {name}", seconds)

    def cancel_promote(self, name: str, link: str, *, seconds: float) -> v1.MirrorTopic:
        """Cancel a promote that still waits. It is safe to repeat the call."""
        request = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_CANCEL, link=link, names=[name])
        return self._change_topic(request, f"cancel the promote of the mirror topic {name}", seconds)

    def unblock_producers(self, name: str, link: str, *, seconds: float) -> v1.MirrorTopic:
        """Let producers write to the former source of a mirror topic again. It is safe to repeat the call."""
        request = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_UNBLOCK_PRODUCERS, link=link, names=[name])
        return self._change_topic(request, f"unblock the producers at the source of {name}", seconds)

    def change_mirror_topics(
        self, request: v1.ChangeMirrorTopicsRequest, *, seconds: float, retry: bool = True
    ) -> v1.ChangeMirrorTopicsResponse:
        """Change many mirror topics. It is safe to repeat the call."""
        action = f"change mirror topics of the link {request.link}"
        return self._call(request, v1.ChangeMirrorTopicsResponse, action, seconds, retry=retry)

    def verify_mirror_topics(self, request: v1.VerifyMirrorTopicsRequest) -> v1.Verification:
        """Start to compare mirror topics with their sources. The id in the request makes it safe to repeat the call."""
        action = f"compare the mirror topics of the link {request.link}"
        return self._call(request, v1.Verification, action, READ_SECONDS)

    def get_verification(self, verification_id: str) -> v1.Verification | None:
        """Return a verification, or None if the engine does not know it any more."""
        request = v1.GetVerificationRequest(id=verification_id)
        return _if_found(lambda: self._call(request, v1.Verification, "read a verification", READ_SECONDS))

    def cancel_verification(self, verification_id: str) -> None:
        """End a verification. The call is not repeated, because the engine ends a verification that no client asks for."""
        request = v1.CancelVerificationRequest(id=verification_id)
        self._call(request, v1.Verification, "cancel a verification", READ_SECONDS, retry=False)

    def rebuild_mirror_topic(
        self, name: str, link: str, *, seconds: float, validate_only: bool = False
    ) -> v1.MirrorTopic:
        """Delete a failed mirror topic and mirror it again. It is safe to repeat the call."""
        request = v1.ChangeMirrorTopicsRequest(
            action=v1.MIRROR_TOPIC_ACTION_REBUILD, link=link, names=[name], validate_only=validate_only
        )
        return self._change_topic(request, f"rebuild the mirror topic {name}", seconds)

    def delete_mirror_topic(
        self, name: str, link: str, disposal: v1.TopicDisposal.ValueType, *, seconds: float
    ) -> None:
        """Delete a mirror topic, and treat its topic as `disposal` says.

        A mirror topic that does not exist is not an error.
        """
        request = v1.ChangeMirrorTopicsRequest(
            action=v1.MIRROR_TOPIC_ACTION_DELETE, link=link, names=[name], topic_disposal=disposal
        )
        _if_found(lambda: self._change_one(request, f"delete the mirror topic {name}", seconds))

    def list_routes(self) -> Sequence[v1.Route]:
        """Return all routes, sorted by name."""
        action = "list the routes"
        routes = self._call(v1.ListRoutesRequest(), v1.ListRoutesResponse, action, READ_SECONDS).routes
        return sorted((self._require_route(route, "", action) for route in routes), key=lambda route: route.name)

    def get_route(self, name: str) -> v1.Route | None:
        """Return a route, or None if it does not exist."""
        request = v1.GetRouteRequest(name=name)
        return _if_found(lambda: self._call_for_route(request, name, f"read the route {name}", READ_SECONDS))

    def create_route(self, route: v1.Route, *, seconds: float, validate_only: bool = False) -> v1.Route:
        """Create a route. Only a validation is repeated, because a second create would find the name taken."""
        request = v1.CreateRouteRequest(route=route, validate_only=validate_only)
        return self._call_for_route(request, route.name, f"create the route {route.name}", seconds, retry=validate_only)

    def update_route(
        self, route: v1.Route, mask: Sequence[str], *, seconds: float, validate_only: bool = False
    ) -> v1.Route:
        """Update the fields that the mask names."""
        request = v1.UpdateRouteRequest(route=route, validate_only=validate_only)
        request.update_mask.paths.extend(mask)
        return self._call_for_route(request, route.name, f"update the route {route.name}", seconds)

    def delete_route(self, name: str, *, seconds: float) -> None:
        """Delete a route. A route that does not exist is not an error."""
        request = v1.DeleteRouteRequest(name=name)
        _if_found(lambda: self._call(request, v1.DeleteRouteResponse, f"delete the route {name}", seconds))

    def switch_over(
        self, wanted: v1.SwitchoverRequest, *, seconds: float, validate_only: bool = False
    ) -> v1.SwitchoverResponse:
        """Check and start a switchover. It is safe to repeat the call, because it names a side."""
        request = v1.SwitchoverRequest(validate_only=validate_only)
        request.MergeFrom(wanted)
        action = f"switch the route {wanted.name} over"
        # A check during plan must be quick, so it is not retried.
        response = self._call(request, v1.SwitchoverResponse, action, seconds, retry=not validate_only)
        self._require_route(response.route, wanted.name, action)
        return response

    def preview_operation(self, request: v1.StartOperationRequest) -> v1.Operation:
        """Return what an operation would do."""
        return self._call(request, v1.Operation, "check an operation", _OPERATION_SECONDS)

    def call_operation(self, request: Message) -> v1.Operation:
        """Start, watch, read or cancel an operation. The call is not repeated, because its follower does that."""
        return self._call(request, v1.Operation, "carry an operation out", _OPERATION_SECONDS, retry=False)

    def fail_route_over(
        self, wanted: v1.FailoverRouteRequest, *, seconds: float, validate_only: bool = False
    ) -> v1.FailoverRouteResponse:
        """Start the failover of a route. It is safe to repeat the call, because it always leads to the local cluster."""
        request = v1.FailoverRouteRequest(validate_only=validate_only)
        request.MergeFrom(wanted)
        action = f"fail the route {wanted.name} over"
        response = self._call(request, v1.FailoverRouteResponse, action, seconds, retry=not validate_only)
        self._require_route(response.route, wanted.name, action)
        return response

    def require_link(self, link: v1.Link, name: str, action: str) -> v1.Link:
        """Return the link if the response is about the requested one and this provider knows its mode.

        Raises:
            EngineError: The response is unexpected, so Terraform's state must not change.
        """
        if link.name != name:
            raise self._unexpected(action, f'a link named "{link.name:.100}"')
        if link.mode not in (v1.LINK_MODE_DESTINATION, v1.LINK_MODE_BIDIRECTIONAL):
            raise self._unexpected(action, f"a link of mode {link.mode}")
        return link

    def require_mirror_topic(self, topic: v1.MirrorTopic, name: str, link: str, action: str) -> v1.MirrorTopic:
        """Return the mirror topic if the response is about the requested one. Empty names match any.

        Raises:
            EngineError: The response is unexpected, so Terraform's state must not change.
        """
        if not topic.name or not topic.link or (name or topic.name, link or topic.link) != (topic.name, topic.link):
            raise self._unexpected(action, f'a mirror topic named "{topic.link:.100}/{topic.name:.100}"')
        if topic.direction not in v1.MirrorDirection.values():
            raise self._unexpected(action, f"a mirror topic of direction {topic.direction}")
        return topic

    def _require_route(self, route: v1.Route, name: str, action: str) -> v1.Route:
        if not route.name or route.name != (name or route.name):
            raise self._unexpected(action, f'a route named "{route.name:.100}"')
        if route.active not in (v1.ROUTE_SIDE_REMOTE, v1.ROUTE_SIDE_LOCAL):
            raise self._unexpected(action, f"a route at the side {route.active}")
        if route.max_pause_ms <= 0:
            raise self._unexpected(action, f"a route with a pause of {route.max_pause_ms} ms")
        return route

    def _unexpected(self, action: str, response: str) -> EngineError:
        diagnostics = Diagnostics()
        diagnostics.error(
            "Unexpected response from the engine",
            f"The provider asked the engine at {self.endpoint} to {action}, but the response was {response}. If the engine is "
            "newer than this provider, upgrade the provider. Otherwise report this as a bug.",
        )
        return EngineError(grpc.StatusCode.UNKNOWN, "UNEXPECTED_RESPONSE", response, diagnostics)

    def _call_for_link(self, request: Message, name: str, action: str, seconds: float) -> v1.Link:
        return self.require_link(self._call(request, v1.Link, action, seconds), name, action)

    def _call_for_topic(self, request: Any, action: str, seconds: float, *, retry: bool = True) -> v1.MirrorTopic:
        topic = self._call(request, v1.MirrorTopic, action, seconds, retry=retry)
        # A request contains the mirror topic, or has its names itself.
        wanted = getattr(request, "mirror_topic", request)
        return self.require_mirror_topic(topic, wanted.name, wanted.link, action)

    def _change_topic(self, request: v1.ChangeMirrorTopicsRequest, action: str, seconds: float) -> v1.MirrorTopic:
        topic = self._change_one(request, action, seconds).mirror_topic
        return self.require_mirror_topic(topic, request.names[0], request.link, action)

    def _change_one(self, request: v1.ChangeMirrorTopicsRequest, action: str, seconds: float) -> v1.MirrorTopicResult:
        """Change one mirror topic. An error in its result is raised or retried like the error of a call."""

        def error_in(response: v1.ChangeMirrorTopicsResponse) -> EngineError | None:
            if [result.name for result in response.results] != list(request.names):
                return self._unexpected(action, "a list without exactly this mirror topic")
            return error_of_result(response.results[0], action)

        return self._call(request, v1.ChangeMirrorTopicsResponse, action, seconds, error_in=error_in).results[0]

    def _call_for_route(
        self, request: Message, name: str, action: str, seconds: float, *, retry: bool = True
    ) -> v1.Route:
        return self._require_route(self._call(request, v1.Route, action, seconds, retry=retry), name, action)

    def _call(
        self,
        request: Message,
        response: type[M],
        action: str,
        seconds: float,
        *,
        retry: bool = True,
        error_in: Callable[[M], EngineError | None] = lambda _: None,
    ) -> M:
        """Send a request, and repeat it after transient errors until `seconds` have passed."""
        method: Callable[..., M] = self._channel.unary_unary(
            _METHODS[request.DESCRIPTOR.full_name], type(request).SerializeToString, response.FromString
        )
        end = time.monotonic() + seconds
        delay = _FIRST_DELAY_SECONDS
        while True:
            try:
                received = method(request, timeout=max(end - time.monotonic(), 0.05))
                if (error := error_in(received)) is None:
                    return received
            except grpc.RpcError as failure:
                error = explain(
                    failure,
                    action,
                    seconds,
                    endpoint=self.endpoint,
                    tls=self._tls,
                    has_token=self._has_token,
                    proxy=self._proxy,
                )
            pause = delay * random.uniform(0.8, 1.2)
            if not (retry and error.is_transient) or time.monotonic() + pause >= end or self._stopping.wait(pause):
                raise error
            _log.info("retrying to %s: %s", action, error.message)
            delay = min(delay * 2, _LONGEST_DELAY_SECONDS)


def _if_found(call: Callable[[], M]) -> M | None:
    """Return the result of a call, or None if its object does not exist."""
    try:
        return call()
    except EngineError as error:
        if error.code is grpc.StatusCode.NOT_FOUND:
            return None
        raise
