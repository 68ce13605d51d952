"""The client of the engine's API, with deadlines, retries and error messages for the user."""

import logging
import random
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeVar

import grpc

from clusterlink_proto import rpc, v1
from clusterlink_proto.channel import Tls, is_tls_failure, open_channel, why_refused, why_unreachable
from clusterlink_provider.framework import paths
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics, sentence
from clusterlink_provider.framework.paths import Path

T = TypeVar("T")
_log = logging.getLogger(__name__)

# Timeout of calls that only read the engine's memory.
READ_SECONDS: Final = 15.0
_FIRST_DELAY_SECONDS = 0.2
_LONGEST_DELAY_SECONDS = 3.0
_OPTIONS: Final = (
    ("grpc.max_receive_message_length", -1),
    ("grpc.max_send_message_length", -1),
    # Reconnect soon after the engine restarts. The default delays grow to two minutes.
    ("grpc.initial_reconnect_backoff_ms", 200),
    ("grpc.min_reconnect_backoff_ms", 200),
    ("grpc.max_reconnect_backoff_ms", 2000),
)
# Reasons that disappear without help: the engine did not respond at all, has no leader yet, or
# cannot write its state at the moment.
_PASSING_REASONS: Final = frozenset({"", "NO_LEADER", "STATE_UNAVAILABLE"})
_TOO_MANY_CALLS: Final = "TOO_MANY_CALLS"
# Longer messages are cut, because they are not meant for people.
_MESSAGE_LIMIT: Final = 2000
# With these codes, the engine has certainly not made the change.
_DEFINITE: Final = frozenset(
    {
        grpc.StatusCode.INVALID_ARGUMENT,
        grpc.StatusCode.ALREADY_EXISTS,
        grpc.StatusCode.NOT_FOUND,
        grpc.StatusCode.FAILED_PRECONDITION,
        grpc.StatusCode.RESOURCE_EXHAUSTED,
        grpc.StatusCode.OUT_OF_RANGE,
        grpc.StatusCode.UNIMPLEMENTED,
        grpc.StatusCode.PERMISSION_DENIED,
        grpc.StatusCode.UNAUTHENTICATED,
    }
)


class EngineError(DiagnosticError):
    """A call to the engine failed.

    Attributes:
        code: gRPC status code.
        reason: Stable error code of the engine; empty if the engine itself did not respond.
        message: Explanation from the engine.
        command: Command line that solves the problem; empty if there is none.
    """

    def __init__(
        self, code: grpc.StatusCode, reason: str, message: str, diagnostics: Diagnostics, command: str = ""
    ) -> None:
        super().__init__(diagnostics)
        self.code = code
        self.reason = reason
        self.message = message
        self.command = command

    @property
    def changed_nothing(self) -> bool:
        """Whether the call certainly changed nothing."""
        return self.code in _DEFINITE

    @property
    def is_unreachable(self) -> bool:
        """Whether the engine, or a cluster behind it, could not be reached in time."""
        return self.code in {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED}

    @property
    def is_engine_away(self) -> bool:
        """Whether the engine itself did not respond, or is not ready yet."""
        return self.is_unreachable and self.reason in _PASSING_REASONS


class EngineClient:
    """Client of one engine. It can be used from many threads."""

    def __init__(self, endpoint: str, *, token: str = "", tls: Tls | None = None) -> None:
        """Create a client without contacting the engine.

        Arguments and errors are those of `open_channel`.
        """
        self.endpoint = endpoint
        self._has_token = bool(token)
        self._tls = tls
        self._stopping = threading.Event()
        self._channel = open_channel(endpoint, token=token, tls=tls, options=_OPTIONS)
        self._engine = rpc.Stub(self._channel, v1.DESCRIPTOR, "EngineService")
        self._links = rpc.Stub(self._channel, v1.DESCRIPTOR, "LinkService")
        self._topics = rpc.Stub(self._channel, v1.DESCRIPTOR, "MirrorTopicService")
        self._routes = rpc.Stub(self._channel, v1.DESCRIPTOR, "RouteService")

    def stop(self) -> None:
        """Stop retrying. Calls that are in progress continue."""
        self._stopping.set()

    def wait(self, seconds: float) -> bool:
        """Wait between two polls, and return whether the user asked to stop. A stop ends the wait."""
        return self._stopping.wait(seconds)

    def get_engine(self, seconds: float) -> v1.Engine:
        """Return the engine's version, limits and local cluster."""
        engine: v1.Engine = self._call(
            self._engine.GetEngine, v1.GetEngineRequest(), seconds, "read the engine's version"
        )
        return engine

    def list_links(self) -> Sequence[v1.Link]:
        """Return all links."""
        response: v1.ListLinksResponse = self._call(
            self._links.ListLinks, v1.ListLinksRequest(), READ_SECONDS, "list the links"
        )
        return response.links

    def get_link(self, name: str) -> v1.Link | None:
        """Return a link, or None if it does not exist."""
        action = f"read the link {name}"
        link = self._call_or_none(self._links.GetLink, v1.GetLinkRequest(name=name), READ_SECONDS, action)
        return None if link is None else self.require_link(link, name, action)

    def create_link(
        self, link: v1.Link, *, token: str, seconds: float, validate_only: bool = False, replaces: str = ""
    ) -> v1.Link:
        """Create a link. The token makes it safe to repeat the call.

        `replaces` is the name of a link that will be deleted afterwards.
        """
        request = v1.CreateLinkRequest(link=link, client_token=token, validate_only=validate_only, replaces=replaces)
        return self._call_for_link(self._links.CreateLink, request, link.name, seconds, f"create the link {link.name}")

    def update_link(
        self, link: v1.Link, mask: Sequence[str], *, seconds: float, validate_only: bool = False
    ) -> v1.Link:
        """Update the fields that the mask names."""
        request = v1.UpdateLinkRequest(link=link, validate_only=validate_only)
        request.update_mask.paths.extend(mask)
        return self._call_for_link(self._links.UpdateLink, request, link.name, seconds, f"update the link {link.name}")

    def try_link_update(self, link: v1.Link, mask: Sequence[str], *, seconds: float) -> v1.Link:
        """Validate an update, including the connection to the remote cluster, without changing anything."""
        request = v1.UpdateLinkRequest(link=link, validate_only=True, contact_remote_cluster=True)
        request.update_mask.paths.extend(mask)
        action = f"check the link {link.name}"
        response: v1.Link = self._call(self._links.UpdateLink, request, seconds, action, retry=False)
        return response

    def check_link(self, name: str, source_topics: Sequence[str], *, seconds: float) -> Sequence[v1.LinkCheck]:
        """Check what an existing link needs, within 1 to 60 seconds."""
        request = v1.CheckLinkRequest(name=name, source_topics=source_topics, timeout_ms=round(seconds * 1000))
        response: v1.CheckLinkResponse = self._call(
            self._links.CheckLink, request, seconds + READ_SECONDS, f"check the link {name}"
        )
        return response.checks

    def check_new_link(self, link: v1.Link, *, seconds: int, response_seconds: float) -> Sequence[v1.LinkCheck]:
        """Check what a new link would need, without creating it.

        Args:
            link: Link to check.
            seconds: Time limit of the check, in whole seconds.
            response_seconds: Additional time to wait for the response.
        """
        request = v1.CheckNewLinkRequest(link=link, timeout_ms=seconds * 1000)
        action = f"check the link {link.name}"
        response: v1.CheckLinkResponse = self._call(
            self._links.CheckNewLink, request, seconds + response_seconds, action, retry=False
        )
        return response.checks

    def set_link_paused(self, name: str, paused: bool, *, seconds: float) -> v1.Link:
        """Pause or resume a link."""
        if paused:
            pause = v1.PauseLinkRequest(name=name)
            return self._call_for_link(self._links.PauseLink, pause, name, seconds, f"pause the link {name}")
        resume = v1.ResumeLinkRequest(name=name)
        return self._call_for_link(self._links.ResumeLink, resume, name, seconds, f"resume the link {name}")

    def delete_link(self, name: str, *, seconds: float, detach: bool = False) -> None:
        """Delete a link, and with `detach` its automatic mirror topics. A link that does not exist is not an error."""
        request = v1.DeleteLinkRequest(name=name, detach_automatic_mirror_topics=detach)
        self._call_or_none(self._links.DeleteLink, request, seconds, f"delete the link {name}")

    def list_consumer_groups(self, link: str, mirror_topic: str) -> v1.ListConsumerGroupsResponse:
        """Return the groups whose offsets a link has copied. An empty `mirror_topic` matches all."""
        request = v1.ListConsumerGroupsRequest(link=link, mirror_topic=mirror_topic)
        response: v1.ListConsumerGroupsResponse = self._call(
            self._links.ListConsumerGroups, request, READ_SECONDS, f"list the consumer groups of the link {link}"
        )
        return response

    def get_link_readiness(self, request: v1.GetLinkReadinessRequest) -> v1.LinkReadiness:
        """Return whether a link could be failed over now."""
        response: v1.LinkReadiness = self._call(
            self._links.GetLinkReadiness, request, READ_SECONDS, f"check the readiness of the link {request.link}"
        )
        return response

    def get_mirror_topic(self, name: str, link: str = "") -> v1.MirrorTopic | None:
        """Return a mirror topic, or None if it does not exist. An empty `link` matches every link."""
        request = v1.GetMirrorTopicRequest(name=name, link=link)
        action = f"read the mirror topic {name}"
        topic = self._call_or_none(self._topics.GetMirrorTopic, request, READ_SECONDS, action)
        return None if topic is None else self.require_mirror_topic(topic, name, link, action)

    def list_mirror_topics(self, link: str = "", names: Sequence[str] = ()) -> Sequence[v1.MirrorTopic]:
        """Return the mirror topics of a link, or of all links. If there are names, return only those."""
        request = v1.ListMirrorTopicsRequest(link=link, names=names)
        action = f"list the mirror topics of the link {link}" if link else "list the mirror topics"
        response: v1.ListMirrorTopicsResponse = self._call(self._topics.ListMirrorTopics, request, READ_SECONDS, action)
        return response.mirror_topics

    def failover_text(self, link: str, names: Sequence[str]) -> str:
        """Return sentences about the records that mirror topics lacked at their failover. An older engine has none."""
        request, action = (
            v1.ListMirrorTopicsRequest(link=link, names=names),
            f"list the mirror topics of the link {link}",
        )
        response: v1.ListMirrorTopicsResponse = self._call(self._topics.ListMirrorTopics, request, READ_SECONDS, action)
        return response.failover_text

    def create_mirror_topic(
        self, topic: v1.MirrorTopic, *, token: str, seconds: float, validate_only: bool = False
    ) -> v1.MirrorTopic:
        """Create a mirror topic. The token makes it safe to repeat the call."""
        request = v1.CreateMirrorTopicRequest(
            mirror_topic=topic, client_token=token, validate_only=validate_only, direction=topic.direction
        )
        action = f"create the mirror topic of {topic.source_topic} on the link {topic.link}"
        # A check during plan must be quick, so it is not retried.
        return self._call_for_topic(self._topics.CreateMirrorTopic, request, seconds, action, retry=not validate_only)

    def update_mirror_topic(
        self, topic: v1.MirrorTopic, mask: Sequence[str], *, seconds: float, validate_only: bool = False
    ) -> v1.MirrorTopic:
        """Update the fields that the mask names."""
        request = v1.UpdateMirrorTopicRequest(mirror_topic=topic, validate_only=validate_only)
        request.update_mask.paths.extend(mask)
        return self._call_for_topic(
            self._topics.UpdateMirrorTopic, request, seconds, f"update the mirror topic {topic.name}"
        )

    def set_mirror_topic_paused(self, name: str, link: str, paused: bool, *, seconds: float) -> v1.MirrorTopic:
        """Pause or resume a mirror topic."""
        if paused:
            pause = v1.PauseMirrorTopicRequest(name=name, link=link)
            return self._call_for_topic(self._topics.PauseMirrorTopic, pause, seconds, f"pause the mirror topic {name}")
        resume = v1.ResumeMirrorTopicRequest(name=name, link=link)
        return self._call_for_topic(self._topics.ResumeMirrorTopic, resume, seconds, f"resume the mirror topic {name}")

    def stop_mirror_topic(
        self,
        name: str,
        link: str,
        stop: v1.MirrorTopicStop.ValueType,
        *,
        seconds: float,
        options: v1.StopOptions | None = None,
    ) -> v1.MirrorTopic:
        """Start to promote or fail over a mirror topic. It is safe to repeat the call.

        `options` are only for a promote. If it waits already, they are added to the options that it has.
        """
        if stop == v1.MIRROR_TOPIC_STOP_PROMOTE:
            promote = v1.PromoteMirrorTopicRequest(name=name, link=link, options=options)
            return self._call_for_topic(
                self._topics.PromoteMirrorTopic, promote, seconds, f"promote the mirror topic {name}"
            )
        failover = v1.FailoverMirrorTopicRequest(name=name, link=link)
        return self._call_for_topic(
            self._topics.FailoverMirrorTopic, failover, seconds, f"fail over the mirror topic {name}"
        )

    def cancel_promote(self, name: str, link: str, *, seconds: float) -> v1.MirrorTopic:
        """Cancel a promote that still waits. It is safe to repeat the call."""
        request = v1.CancelPromoteMirrorTopicRequest(name=name, link=link)
        action = f"cancel the promote of the mirror topic {name}"
        return self._call_for_topic(self._topics.CancelPromoteMirrorTopic, request, seconds, action)

    def unblock_producers(self, name: str, link: str, *, seconds: float) -> v1.MirrorTopic:
        """Let producers write to the former source of a mirror topic again. It is safe to repeat the call."""
        request = v1.UnblockProducersRequest(name=name, link=link)
        action = f"unblock the producers at the source of {name}"
        return self._call_for_topic(self._topics.UnblockProducers, request, seconds, action)

    def change_mirror_topics(
        self, request: v1.ChangeMirrorTopicsRequest, *, seconds: float, retry: bool = True
    ) -> v1.ChangeMirrorTopicsResponse:
        """Change many mirror topics. It is safe to repeat the call, except for a reverse without a direction."""
        action = f"change mirror topics of the link {request.link}"
        response: v1.ChangeMirrorTopicsResponse = self._call(
            self._topics.ChangeMirrorTopics, request, seconds, action, retry=retry
        )
        return response

    def truncate_and_restore(
        self, request: v1.TruncateAndRestoreMirrorTopicRequest, *, seconds: float
    ) -> v1.TruncateAndRestoreMirrorTopicResponse:
        """Start to make the former source of a stopped mirror topic a mirror of it.

        It is safe to repeat the call, but only the first response says what was discarded. Later ones have a `note`.
        """
        response: v1.TruncateAndRestoreMirrorTopicResponse = self._call(
            self._topics.TruncateAndRestoreMirrorTopic, request, seconds, f"restore the mirror topic {request.name}"
        )
        return response

    def read_discarded_records(
        self, request: v1.ReadDiscardedRecordsRequest, *, seconds: float
    ) -> v1.ReadDiscardedRecordsResponse:
        """Return the next records that a restore would discard."""
        action = f"read the records that a restore of {request.name} would discard"
        response: v1.ReadDiscardedRecordsResponse = self._call(
            self._topics.ReadDiscardedRecords, request, seconds, action
        )
        return response

    def verify_mirror_topics(self, request: v1.VerifyMirrorTopicsRequest) -> v1.Verification:
        """Start to compare mirror topics with their sources. The id in the request makes it safe to repeat the call."""
        action = f"compare the mirror topics of the link {request.link}"
        verification: v1.Verification = self._call(self._topics.VerifyMirrorTopics, request, READ_SECONDS, action)
        return verification

    def get_verification(self, verification_id: str) -> v1.Verification | None:
        """Return a verification, or None if the engine does not know it any more."""
        request = v1.GetVerificationRequest(id=verification_id)
        return self._call_or_none(self._topics.GetVerification, request, READ_SECONDS, "read a verification")

    def cancel_verification(self, verification_id: str) -> None:
        """End a verification. The call is not repeated, because the engine ends a verification that no client asks for."""
        request = v1.CancelVerificationRequest(id=verification_id)
        self._call(self._topics.CancelVerification, request, READ_SECONDS, "cancel a verification", retry=False)

    def rebuild_mirror_topic(
        self, name: str, link: str, *, seconds: float, validate_only: bool = False
    ) -> v1.MirrorTopic:
        """Delete a failed mirror topic and mirror it again. It is safe to repeat the call."""
        request = v1.RebuildMirrorTopicRequest(name=name, link=link, validate_only=validate_only)
        return self._call_for_topic(
            self._topics.RebuildMirrorTopic, request, seconds, f"rebuild the mirror topic {name}"
        )

    def delete_mirror_topic(
        self, name: str, link: str, disposal: v1.TopicDisposal.ValueType, *, seconds: float
    ) -> None:
        """Delete a mirror topic, and treat its topic as `disposal` says.

        A mirror topic that does not exist is not an error.
        """
        request = v1.DeleteMirrorTopicRequest(name=name, link=link, topic_disposal=disposal)
        self._call_or_none(self._topics.DeleteMirrorTopic, request, seconds, f"delete the mirror topic {name}")

    def list_routes(self) -> Sequence[v1.Route]:
        """Return all routes, sorted by name. An engine that is too old for routes is an error."""
        action = "list the routes"
        response = self._call_routes(self._routes.ListRoutes, v1.ListRoutesRequest(), READ_SECONDS, action)
        return sorted((self._require_route(one, "", action) for one in response.routes), key=lambda one: one.name)

    def routes_if_any(self) -> Sequence[v1.Route]:
        """Return all routes, sorted by name. An engine that is too old for routes has none."""
        try:
            return self.list_routes()
        except EngineError as error:
            if error.code is grpc.StatusCode.UNIMPLEMENTED:
                return []
            raise

    def get_route(self, name: str) -> v1.Route | None:
        """Return a route, or None if it does not exist."""
        request = v1.GetRouteRequest(name=name)
        try:
            return self._call_for_route(self._routes.GetRoute, request, name, READ_SECONDS, f"read the route {name}")
        except EngineError as error:
            if error.code is grpc.StatusCode.NOT_FOUND:
                return None
            raise

    def create_route(self, route: v1.Route, *, seconds: float, validate_only: bool = False) -> v1.Route:
        """Create a route. Only a validation is repeated, because a second create would find the name taken."""
        request = v1.CreateRouteRequest(route=route, validate_only=validate_only)
        action = f"create the route {route.name}"
        return self._call_for_route(self._routes.CreateRoute, request, route.name, seconds, action, retry=validate_only)

    def update_route(
        self, route: v1.Route, mask: Sequence[str], *, seconds: float, validate_only: bool = False
    ) -> v1.Route:
        """Update the fields that the mask names."""
        request = v1.UpdateRouteRequest(route=route, validate_only=validate_only)
        request.update_mask.paths.extend(mask)
        action = f"update the route {route.name}"
        return self._call_for_route(self._routes.UpdateRoute, request, route.name, seconds, action)

    def delete_route(self, name: str, *, seconds: float) -> None:
        """Delete a route. A route that does not exist is not an error."""
        request = v1.DeleteRouteRequest(name=name)
        self._call_or_none(self._routes.DeleteRoute, request, seconds, f"delete the route {name}")

    def switch_over(
        self, wanted: v1.SwitchoverRequest, *, seconds: float, validate_only: bool = False
    ) -> v1.SwitchoverResponse:
        """Check and start a switchover. It is safe to repeat the call, because it names a side."""
        request = v1.SwitchoverRequest(validate_only=validate_only)
        request.MergeFrom(wanted)
        action = f"switch the route {wanted.name} over"
        # A check during plan must be quick, so it is not retried.
        response: v1.SwitchoverResponse = self._call_routes(
            self._routes.Switchover, request, seconds, action, retry=not validate_only
        )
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

    def _call_for_link(
        self, method: Callable[..., Any], request: Any, name: str, seconds: float, action: str
    ) -> v1.Link:
        return self.require_link(self._call(method, request, seconds, action), name, action)

    def _call_for_topic(
        self, method: Callable[..., Any], request: Any, seconds: float, action: str, *, retry: bool = True
    ) -> v1.MirrorTopic:
        topic: v1.MirrorTopic = self._call(method, request, seconds, action, retry=retry)
        # A request contains the mirror topic, or has its names itself.
        wanted = getattr(request, "mirror_topic", request)
        return self.require_mirror_topic(topic, wanted.name, wanted.link, action)

    def _call_for_route(
        self, method: Callable[..., Any], request: Any, name: str, seconds: float, action: str, *, retry: bool = True
    ) -> v1.Route:
        return self._require_route(self._call_routes(method, request, seconds, action, retry=retry), name, action)

    def _call_routes(
        self, method: Callable[..., Any], request: Any, seconds: float, action: str, *, retry: bool = True
    ) -> Any:
        try:
            return self._call(method, request, seconds, action, retry=retry)
        except EngineError as error:
            if error.code is not grpc.StatusCode.UNIMPLEMENTED:
                raise
            diagnostics = Diagnostics()
            diagnostics.error(
                "Engine is too old for routes",
                f"The engine at {self.endpoint} cannot {action}, because its version has no routes. Upgrade the engine.",
            )
            raise EngineError(error.code, error.reason, error.message, diagnostics) from error

    def _call_or_none(self, method: Callable[..., Any], request: Any, seconds: float, action: str) -> Any | None:
        try:
            return self._call(method, request, seconds, action)
        except EngineError as error:
            if error.code is grpc.StatusCode.NOT_FOUND:
                return None
            raise

    def _call(
        self, method: Callable[..., Any], request: Any, seconds: float, action: str, *, retry: bool = True
    ) -> Any:
        end = time.monotonic() + seconds
        delay = _FIRST_DELAY_SECONDS
        while True:
            try:
                return method(request, timeout=max(end - time.monotonic(), 0.05))
            except grpc.RpcError as failure:
                error = self._error(failure, action, seconds)
                # If the engine sent a reason, it is running, and the cluster behind it will not be
                # back within a second.
                is_passing = error.code is grpc.StatusCode.UNAVAILABLE and error.reason in _PASSING_REASONS
                transient = (is_passing and not is_tls_failure(error.message)) or error.reason == _TOO_MANY_CALLS
                pause = delay * random.uniform(0.8, 1.2)
                if not (retry and transient) or time.monotonic() + pause >= end or self._stopping.wait(pause):
                    raise error from failure
                _log.info("retrying to %s: %s", action, error.message)
                delay = min(delay * 2, _LONGEST_DELAY_SECONDS)

    def _error(self, failure: grpc.RpcError, action: str, seconds: float) -> EngineError:
        # Every error of a call on a channel is also a Call, although the type does not say so.
        call: Any = failure
        code, message = call.code(), call.details() or ""
        reason, command, fields = _details(call.trailing_metadata())
        diagnostics = Diagnostics()
        if code is grpc.StatusCode.UNAVAILABLE and not reason:
            message = message.rsplit("last error: ", 1)[-1]
            refused = why_refused(message, self._tls)
            if refused:
                diagnostics.error(
                    "Cannot connect securely to the engine",
                    f"The provider could not connect to the engine at {self.endpoint} to {action}: {refused}. Check the "
                    "provider's `tls` settings.",
                )
            else:
                diagnostics.error("Cannot reach the engine", self._unreachable(action, message))
        elif code is grpc.StatusCode.DEADLINE_EXCEEDED and not reason:
            diagnostics.error(
                "Engine did not finish in time",
                f"The engine at {self.endpoint} did not {action} within {seconds:g} s. It may still finish: the next plan "
                "shows the result. To wait longer, raise the value in `timeouts`.",
            )
        elif code is grpc.StatusCode.UNAUTHENTICATED:
            diagnostics.error("Authentication failed", self._unauthenticated(action, message))
        else:
            title = f"Cannot {action}"
            for path, description in fields or [((), message)]:
                detail = with_command(_detail(message, description), command)
                diagnostics.error(title, f"{detail}\n\nError code: {reason or code.name}.", path)
        return EngineError(code, reason, message, diagnostics, command)

    def _unreachable(self, action: str, message: str) -> str:
        why = sentence(why_unreachable(message) or message)
        return (
            f"The provider could not connect to the engine at {self.endpoint} to {action}: {why} Check that the engine runs "
            "(`clusterlink serve`), and that the provider's `endpoint` or CLUSTERLINK_ENDPOINT is its address."
        )

    def _unauthenticated(self, action: str, message: str) -> str:
        advice = (
            "Check the provider's `token` or CLUSTERLINK_TOKEN."
            if self._has_token
            else "The provider has no token: set `token` or CLUSTERLINK_TOKEN."
        )
        return f"The engine at {self.endpoint} rejected the request to {action}: {sentence(message)} {advice}"


def try_read(read: Callable[[], T | None], otherwise: T | None = None) -> T | None:
    """Read while another error is handled.

    Return `otherwise` if that fails, so the first error is shown.
    """
    try:
        return read()
    except EngineError as error:
        _log.warning("could not read the state after an error: %s", error)
        return otherwise


def with_command(text: str, command: str) -> str:
    """Add a command line to a text, if there is one. Terraform does not wrap indented lines."""
    return f"{text}\n\n    {command}" if command else text


def _detail(message: str, description: str) -> str:
    text = message[:_MESSAGE_LIMIT] or description[:_MESSAGE_LIMIT] or "The engine returned no message."
    if description and description[:_MESSAGE_LIMIT] not in text:
        text = f"{text} ({description[:_MESSAGE_LIMIT]})"
    return text


def _details(metadata: Any) -> tuple[str, str, list[tuple[Path, str]]]:
    """Return the reason, the command that helps, and the fields at fault, as far as the trailing metadata is readable."""
    data = next((value for key, value in metadata or () if key == rpc.DETAILS_KEY), None)
    if data is None:
        return "", "", []
    # Import only after an error, because these classes slow down each start by several
    # milliseconds.
    from google.protobuf.message import DecodeError
    from google.rpc import error_details_pb2, status_pb2

    reason = command = ""
    fields: list[tuple[Path, str]] = []
    try:
        for detail in status_pb2.Status.FromString(data).details:
            info, bad_request = error_details_pb2.ErrorInfo(), error_details_pb2.BadRequest()
            if detail.Unpack(info):
                reason, command = info.reason, info.metadata.get("command", "")
            elif detail.Unpack(bad_request):
                # The first step is the message in the request (`link`, `mirror_topic`), which is
                # the resource itself.
                fields = [(paths.parse(item.field)[1:], item.description) for item in bad_request.field_violations]
    except DecodeError:
        _log.warning("could not decode the details of an error from the engine")
    return reason, command, fields
