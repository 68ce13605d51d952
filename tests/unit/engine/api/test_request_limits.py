"""The largest requests that callers may send, through the API's real server: none keeps the event loop busy for long."""

import gc
import tempfile
from collections.abc import AsyncIterator, Iterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

import grpc
import psutil
import pytest
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from grpc import aio

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.api.peers.service import Peers
from clusterlink_engine.api.peers.transport import PeerTransport
from clusterlink_engine.api.request_limits import check_link_update, check_sizes, limit_of
from clusterlink_engine.api.server import Server
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.lifecycle.commands.links import Links
from clusterlink_engine.model.links import LinkSpec, RemoteCluster
from clusterlink_engine.model.specs import check_link
from clusterlink_engine.settings import Api, Limits
from clusterlink_engine.settings import Peers as PeerSettings
from clusterlink_proto import v1
from tests.support.certificates import Authority
from tests.support.event_loop import longest_step
from tests.support.links_state import LinksState
from tests.support.stored import parts_of

# The rule is 50 ms. On a busy machine a step can take twice as long as it needs; the faults took seconds.
_MAX_SECONDS = 0.1

_CA_BUNDLE = "".join(Authority(str(number)).pem for number in range(800))
_PEMS = (
    "-----BEGIN A-----",
    "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
    "-----END CERTIFICATE-----\n-----BEGIN CERTIFICATE-----",
    _CA_BUNDLE,
)
_TEXTS = ("https://a:1@[", "漢", "9")


def _base(kind: Descriptor, uses_tokens: bool) -> Any:
    """Return a request that passes the checks by itself."""
    request: Any = GetMessageClass(kind)()
    if "link" in kind.fields_by_name and kind.fields_by_name["link"].message_type is not None:
        link = request.link
        link.name = "link"
        link.remote_cluster.bootstrap_servers.append("127.0.0.1:1")
        link.remote_cluster.security_protocol = "SASL_SSL"
        link.remote_cluster.tls.SetInParent()
        link.auto_create_mirror_topics.enable = link.consumer_offset_sync.enable = link.acl_sync.enable = True
        sasl = link.remote_cluster.sasl
        if uses_tokens:
            sasl.mechanism = "OAUTHBEARER"
            sasl.oauth.token_endpoint_url = "https://a.example/token"  # noqa: S105
            sasl.oauth.client_id = sasl.oauth.client_secret = "x"  # noqa: S105
        else:
            sasl.mechanism, sasl.username, sasl.password = "PLAIN", "user", "password"
    if "validate_only" in kind.fields_by_name:
        request.validate_only = True
    return request


def _fields(kind: Descriptor, path: tuple[FieldDescriptor, ...] = ()) -> Iterator[tuple[FieldDescriptor, ...]]:
    for field in kind.fields:
        yield (*path, field)
        if field.message_type is not None and not field.message_type.GetOptions().map_entry:
            yield from _fields(field.message_type, (*path, field))


def _is_large(field: FieldDescriptor) -> bool:
    return field.is_repeated or field.type == FieldDescriptor.TYPE_STRING


def _fill(message: Any, path: tuple[FieldDescriptor, ...], text: str) -> None:
    """Give the field at the end of a path its largest size."""
    field, *below = path
    if field.message_type is not None and field.message_type.GetOptions().map_entry:
        has_texts = field.message_type.fields_by_name["key"].type == FieldDescriptor.TYPE_STRING
        for number in range(limit_of(field)):
            key, value = (f"{number:03}{text}"[:1000], text[:1000]) if has_texts else (number, number)
            getattr(message, field.name)[key] = value
    elif field.message_type is not None and field.is_repeated:
        for number in range(limit_of(field)):
            entry = getattr(message, field.name).add()
            for part in entry.DESCRIPTOR.fields:
                if part.type == FieldDescriptor.TYPE_STRING and (part.name.endswith("name") or part in below):
                    setattr(entry, part.name, f"{number}{text}"[:60])
    elif below:
        _fill(getattr(message, field.name), tuple(below), text)
    elif field.is_repeated:
        is_text = field.type == FieldDescriptor.TYPE_STRING
        entries = (f"{number}{text}"[:400] if is_text else number for number in range(limit_of(field)))
        getattr(message, field.name).extend(entries)
    elif field.type == FieldDescriptor.TYPE_STRING:
        setattr(message, field.name, (text * (limit_of(field) // len(text) + 1))[: limit_of(field)])


def _largest(kind: Descriptor) -> Iterator[Message]:
    for path in _fields(kind):
        if _is_large(path[-1]) and not any(field.is_repeated for field in path[:-1]):
            for text in _PEMS if path[-1].name.endswith("pem") else _TEXTS[path[-1].is_repeated :]:
                request = _base(kind, uses_tokens="oauth" in (field.name for field in path))
                _fill(request, path, text)
                yield request


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    """Provide an engine that is the leader and has no cluster, so that only requests cause work."""

    async def check(*_: Any, **__: Any) -> dict[Any, Any]:
        return {}

    state: Any = LinksState()
    local: Any = SimpleNamespace(cluster_id="local")
    links = Links(parts_of(state), local, Limits(), "state")
    with tempfile.TemporaryDirectory(prefix="cl-") as directory:
        tokens = [{"name": "a", "role": "admin", "sha256": hash_of("token")}]
        api = Api.model_validate({"listen": "127.0.0.1:0", "tokens": tokens, "max_calls_per_second": 100_000})
        found = Server(
            api, PeerTransport(directory, PeerSettings()), Peers(lambda: None, Journal().add), lambda: "", Journal()
        )
        leader: Any = MagicMock()
        leader.links, leader.state, leader.limits = links, state, Limits()
        leader.link_check.check_new = check
        found.lead(leader)
        await found.listen()
        yield found
        await found.stop()


async def test_no_request_keeps_the_event_loop_busy(server: Server) -> None:
    """Every field of every request at its largest size, in shapes that are expensive to look at."""
    metadata = (("authorization", "Bearer token"),)
    slowest = (0.0, "")
    async with aio.insecure_channel(server.address) as channel:
        for service in v1.DESCRIPTOR.services_by_name.values():
            for method in service.methods:
                call: Any = channel.unary_unary(f"/{service.full_name}/{method.name}", None, None)
                for request in _largest(method.input_type):
                    data = request.SerializeToString()
                    with longest_step() as longest:
                        try:
                            await call(data, timeout=30, metadata=metadata)
                        except aio.AioRpcError as error:
                            assert error.code() is not grpc.StatusCode.UNAUTHENTICATED  # noqa: PT017
                    slowest = max(slowest, (longest.seconds, f"{method.name}: {str(request)[:300]}"))
    assert slowest[0] < _MAX_SECONDS, slowest


async def test_a_long_text_of_a_viewer_is_refused_at_once(server: Server) -> None:
    request = v1.CreateLinkRequest(validate_only=True)
    request.link.remote_cluster.tls.ca_pem = "-----BEGIN A-----" * 28_000
    async with aio.insecure_channel(server.address) as channel:
        call: Any = channel.unary_unary("/clusterlink.v1.LinkService/CreateLink", None, None)
        with longest_step() as longest, pytest.raises(aio.AioRpcError) as caught:
            await call(request.SerializeToString(), timeout=60, metadata=(("authorization", "Bearer token"),))
    assert longest.seconds < _MAX_SECONDS
    assert caught.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert (caught.value.details() or "").startswith(
        "`link.remote_cluster.tls.ca_pem` has 476,000 characters; at most 409,600 are allowed. Include only the "
    )


@pytest.mark.parametrize("repeats", [3800, 28_000], ids=["not PEM", "too long"])
async def test_a_refused_request_does_not_stay_in_memory(server: Server, repeats: int) -> None:
    """Requests are freed without a garbage collection, which a few large objects do not start."""
    request = v1.CreateLinkRequest(validate_only=True)
    request.link.name = "link"
    request.link.remote_cluster.bootstrap_servers.append("127.0.0.1:1")
    request.link.remote_cluster.security_protocol = "SSL"
    request.link.remote_cluster.tls.ca_pem = "-----BEGIN A-----" * repeats
    data, process = request.SerializeToString(), psutil.Process()

    async def refused(times: int) -> int:
        async with aio.insecure_channel(server.address) as channel:
            call: Any = channel.unary_unary("/clusterlink.v1.LinkService/CreateLink", None, None)
            for _ in range(times):
                with pytest.raises(aio.AioRpcError) as caught:
                    await call(data, timeout=60, metadata=(("authorization", "Bearer token"),))
                assert caught.value.code() is grpc.StatusCode.INVALID_ARGUMENT
        return process.memory_info().rss

    gc.disable()
    try:
        before = await refused(30)
        assert await refused(100) - before < 16 << 20
    finally:
        gc.enable()


def test_every_field_has_a_limit() -> None:
    """One more than the limit is refused, with the path of the field."""
    checked = 0
    for service in v1.DESCRIPTOR.services_by_name.values():
        for method in service.methods:
            for path in _fields(method.input_type):
                names = [field.name for field in path]
                if not _is_large(path[-1]) or any(field.is_repeated for field in path[:-1]):
                    continue
                request = GetMessageClass(method.input_type)()
                _fill(request, path, "a")
                _check(request)
                if _exceed(request, path):
                    with pytest.raises(InvalidArgumentError) as caught:
                        _check(request)
                    assert caught.value.field == ".".join(names)
                    checked += 1
    assert checked > 100


def _check(request):
    check_sizes(request)
    if isinstance(request, v1.UpdateLinkRequest):
        check_link_update(request.link, v1.Link())


def _exceed(request: Any, path: tuple[FieldDescriptor, ...]) -> bool:
    """Make a field at its limit larger by one; False if only the engine fills it, so that it was dropped."""
    *above, field = path
    for part in above:
        request = getattr(request, part.name)
    value = getattr(request, field.name)
    if not value:
        return False
    if not field.is_repeated:
        setattr(request, field.name, value + "a")
    elif field.message_type is None:
        value.append("a" if field.type == field.TYPE_STRING else 1)
    elif field.message_type.GetOptions().map_entry:
        value.update({"one more": "a"} if isinstance(next(iter(value)), str) else {-1: 0})
    else:
        value.add()
    return True


def test_a_message_may_be_sent_back_as_the_engine_gave_it() -> None:
    request = v1.UpdateMirrorTopicRequest()
    for _ in range(5000):
        request.mirror_topic.partitions.add(error_message="x" * 50)
    request.mirror_topic.error_message = "x" * 5000
    request.mirror_topic.name = "orders"
    check_sizes(request)
    assert request == v1.UpdateMirrorTopicRequest(mirror_topic=v1.MirrorTopic(name="orders"))


def test_a_long_entry_is_refused() -> None:
    for request in (
        v1.CheckLinkRequest(source_topics=["a" * 1025]),
        v1.CreateLinkRequest(link=v1.Link(config={"a": "a" * 1025})),
        v1.CreateLinkRequest(link=v1.Link(config={"a" * 1025: "a"})),
    ):
        with pytest.raises(InvalidArgumentError, match="an entry of 1,025 characters; at most 1,024"):
            check_sizes(request)


def test_a_stored_link_may_stay_above_a_limit_but_not_grow():
    def link(filters):
        return v1.Link(consumer_offset_sync={"group_filters": [{"name": f"g{number}"} for number in range(filters)]})

    for filters in (600, 599):
        check_link_update(link(filters), link(600))
    with pytest.raises(InvalidArgumentError, match="has 601 entries; at most 500"):
        check_link_update(link(601), link(600))


def test_a_stored_link_may_keep_an_interval_below_a_newer_limit():
    limits, remote = Limits(min_sync_interval_ms=10_000), RemoteCluster(bootstrap_servers=("b:1",))
    stored = LinkSpec(name="a", remote=remote, topic_config_sync={"interval_ms": 1000})
    check_link(stored.model_copy(update={"paused": True}), limits, stored)
    with pytest.raises(InvalidArgumentError, match="1000 ms is too short"):
        check_link(stored, limits)
    with pytest.raises(InvalidArgumentError, match="2000 ms is too short"):
        check_link(LinkSpec(name="a", remote=remote, topic_config_sync={"interval_ms": 2000}), limits, stored)
    with pytest.raises(InvalidArgumentError, match=r"no\.such"):
        check_link(stored.model_copy(update={"config": {"no.such": "1"}}), limits, stored)
