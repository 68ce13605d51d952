"""Kafka REST v3 without Kafka: which calls of the API a request becomes, who may send it, and how errors look."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from grpc import StatusCode

from clusterlink_engine.api import convert, convert_mirrors
from clusterlink_engine.api.access import hash_of, is_command
from clusterlink_engine.api.errors import FailedCall, refusal_of
from clusterlink_engine.base.errors import (
    AlreadyExistsError,
    ClusterlinkError,
    ClusterTimeoutError,
    FailedPreconditionError,
    InvalidArgumentError,
    LimitExceededError,
    NotFoundError,
    NotLeadingError,
    Side,
    StateUnavailableError,
    TooManyCallsError,
    UnfinishedError,
)
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model.links import Link
from clusterlink_engine.settings import Http, Role
from clusterlink_engine.state import records
from clusterlink_engine.web.rest import mirrors, properties
from clusterlink_engine.web.rest.app import routes
from clusterlink_engine.web.rest.view import ClusterView
from clusterlink_proto import v1
from tests.support.certificates import Authority
from tests.support.rest import PROVIDER, Rest, basic, configs, jaas
from tests.support.web import FakeProcess, Response, serving

KNOWN = [{"name": f"the-{role}", "role": role, "sha256": hash_of(f"token:{role}")} for role in Role]
HOME, AWAY = v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL, v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
STOPPED = v1.MIRROR_TOPIC_STATE_STOPPED
SECRET = "s3cret-of-the-source"  # noqa: S105
LOGIN = {"bootstrap.servers": "b:1", "security.protocol": "SASL_SSL", "sasl.jaas.config": jaas("alice", SECRET)}
FILTERS = '{ "groupFilters": [{"name": "b", "patternType": "prefixed"}, {"name": "a"}] }\n'
ORDERS = {"mirror_topic_names": ["orders"]}

# Each route: a body, the role that it needs, and its status.
ROUTES: dict[str, tuple[Any, Role, int]] = {
    "GET /clusters": (None, Role.VIEWER, 200),
    "GET /clusters/{cluster}": (None, Role.VIEWER, 200),
    **{
        f"{method} /clusters/{{cluster}}{path}": expected
        for (method, path), expected in {
            ("GET", "/links"): (None, Role.VIEWER, 200),
            ("POST", "/links"): ({"configs": configs(LOGIN)}, Role.ADMIN, 201),
            ("GET", "/links/{link}"): (None, Role.VIEWER, 200),
            ("DELETE", "/links/{link}"): (None, Role.ADMIN, 204),
            ("GET", "/links/{link}/configs"): (None, Role.VIEWER, 200),
            ("PUT", "/links/{link}/configs:alter"): ({"data": configs({"acl.sync.ms": 7000})}, Role.ADMIN, 204),
            ("GET", "/links/{link}/configs/{name}"): (None, Role.VIEWER, 200),
            ("PUT", "/links/{link}/configs/{name}"): ({"value": "7000"}, Role.ADMIN, 204),
            ("DELETE", "/links/{link}/configs/{name}"): (None, Role.ADMIN, 204),
            ("GET", "/links/-/mirrors"): (None, Role.VIEWER, 200),
            ("GET", "/links/{link}/mirrors"): (None, Role.VIEWER, 200),
            ("POST", "/links/{link}/mirrors"): ({"source_topic_name": "orders"}, Role.ADMIN, 201),
            ("GET", "/links/{link}/mirrors/{topic}"): (None, Role.VIEWER, 200),
            **{("POST", f"/links/{{link}}/mirrors:{name}"): (ORDERS, Role.OPERATOR, 200) for name in mirrors.ACTIONS},
            ("GET", "/topics"): (None, Role.VIEWER, 200),
            ("DELETE", "/topics/{topic}"): (None, Role.ADMIN, 204),
        }.items()
    },
}


def stored(**values: str) -> Link:
    """Return the record of a link with these properties, whose names are written with underscores."""
    wanted = v1.Link(name="dr", remote_cluster=v1.RemoteCluster(cluster_id="west"))
    properties.write(wanted, {**LOGIN, **{name.replace("_", "."): value for name, value in values.items()}})
    return Link(**dict(convert.link_spec(wanted)), link_id="00ff" * 8, producer_id=1)


def described(**values: str) -> v1.Link:
    return convert.link(stored(**values), None, None, 0, None)


def mirror(**fields: Any) -> v1.MirrorTopic:
    usual = {"state": v1.MIRROR_TOPIC_STATE_ACTIVE, "direction": HOME}
    return v1.MirrorTopic(link="dr", name="orders", source_topic="orders", **{**usual, **fields})


class Served:
    """Server whose engine, at the cluster "east", has the link "dr" to the cluster "west", and one mirror topic."""

    def __init__(self, process: FakeProcess) -> None:
        self.process = process
        self.has(mirror())

    def has(self, topic: v1.MirrorTopic, **values: str) -> None:
        link = described(link_mode="BIDIRECTIONAL", **values)
        result = v1.MirrorTopicResult(name=topic.name, mirror_topic=topic)
        self.process.responses = {
            "GetEngine": v1.Engine(local_cluster_id="east"),
            "ListLocalTopics": v1.ListLocalTopicsResponse(names=[topic.name]),
            "GetLink": link,
            "ListLinks": v1.ListLinksResponse(links=[link]),
            "GetMirrorTopic": topic,
            "ListMirrorTopics": v1.ListMirrorTopicsResponse(mirror_topics=[topic]),
            "ChangeMirrorTopics": v1.ChangeMirrorTopicsResponse(results=[result]),
        }

    async def __call__(self, route: str, body: Any = None, cluster: str = "east", **headers: str) -> Response:
        self.process.asked.clear()
        return await asyncio.to_thread(Rest(self.process.server.address, cluster), route, body, **headers)

    @property
    def commands(self) -> list[Any]:
        """Requests of the last call that change something."""
        asked = self.process.asked
        return [one for service, method, one in asked if is_command(f"/clusterlink.v1.{service}/{method}", one)]


@asynccontextmanager
async def served(http: dict[str, Any] | None = None, **api: Any) -> AsyncIterator[Served]:
    async with serving(http, **api) as process:
        yield Served(process)


def filled(route: str, query: str = "") -> str:
    path = route.format(cluster="east", link="dr", name="acl.sync.ms", topic="orders")
    return f"{path.replace(' ', ' /kafka/v3')}?link_name=dr&{query}"


def test_the_tests_know_every_route() -> None:
    assert ROUTES.keys() == routes(Http()).keys()


@pytest.mark.parametrize("role", [*Role, None])
async def test_every_route_for_each_role_and_without_a_role(role: Role | None) -> None:
    async with served(tokens=KNOWN) as rest:
        for route, (body, needed, status) in ROUTES.items():
            headers = {"Authorization": basic(f"the-{role}", f"token:{role}")} if role else {}
            response = await rest(filled(route), body, **headers)
            if role is None:
                assert (response.status, response.json["error_code"]) == (401, 40101), route
                assert response.headers["WWW-Authenticate"] == "Bearer"
                assert not rest.process.asked
            elif role.includes(needed):
                assert response.status == status, (route, response.text)
                assert len(rest.commands) == (needed is not Role.VIEWER), route
            else:
                assert (response.status, response.json["error_code"]) == (403, 40301), route
                assert not rest.commands
        # A gateway may not even read the cluster, so it gets to no command.
        may_read = role is not None and role.includes(Role.VIEWER)
        refused = [route for route, (_, needed, _) in ROUTES.items() if role and may_read and not role.includes(needed)]
        assert [event.caller for event in rest.process.events] == [f'the token "the-{role}"'] * len(refused)
        assert set(rest.process.callers) <= {f'the token "the-{role}"'}


async def test_a_dry_run_of_any_route_changes_nothing_and_a_mistyped_one_is_refused() -> None:
    async with served() as rest:
        for route, (body, needed, status) in ROUTES.items():
            response = await rest(filled(route, "validate_only=True&validate_link=false"), body)
            assert (response.status, rest.commands) == (status, []), route
            if needed is not Role.VIEWER:
                response = await rest(filled(route, "validate_only=yes"), body)
                assert (response.status, rest.commands) == (400, []), route
        response = await rest(
            "PUT /links/dr/configs:alter", {"data": configs({"acl.sync.ms": 1}), "validate_only": True}
        )
        assert (response.status, rest.commands) == (204, [])


async def test_only_an_admin_may_let_a_dry_run_connect() -> None:
    async with served(tokens=KNOWN) as rest:
        route, body = "POST /links/?link_name=dr&validate_only=true", {"configs": configs(LOGIN)}
        viewer = "Bearer token:viewer"
        assert (await rest(route, body, Authorization=viewer)).status == 403
        assert (await rest(f"{route}&validate_link=false", body, Authorization=viewer)).status == 201
        assert (await rest(route, body, Authorization="Bearer token:admin")).status == 201
        assert [(one.validate_only, one.contact_remote_cluster) for one in rest.commands] == [(True, True)]


async def test_basic_needs_the_name_of_the_token_and_works_only_here() -> None:
    async with served(tokens=KNOWN) as rest:
        wrong = [basic("the-viewer", "token:admin"), basic("the-admin", "other"), "Basic ü", "Basic /w==", "Basic"]
        responses = [await rest("GET /links", Authorization=value) for value in wrong]
        assert {(one.status, one.text) for one in responses} == {(401, responses[0].text)}
        right = basic("the-admin", "token:admin")
        assert (await rest.process.post("EngineService/GetEngine", Authorization=right)).status == 401
        assert (await rest.process.get("/metrics", Authorization=right)).status == 401
        assert (await rest("GET /links", Authorization=right, Origin=rest.process.server.address)).status == 403
        response = await rest("GET /links", Authorization="Bearer a.b.c", Confluent_Identity_Pool_Id="pool-1")
        assert (response.status, "identity providers" in response.text) == (401, True)
    async with served() as rest:
        assert (await rest("GET /links", Authorization=basic("any", "thing"))).status == 200


async def test_a_deletion_never_reaches_the_other_cluster_or_records_of_applications() -> None:
    async with served({"rest_deletes_stopped_topics": True}) as allowed, served() as rest:
        for server, topic, cluster, status, disposal in [
            (rest, mirror(), "east", 204, v1.TOPIC_DISPOSAL_DELETE_TOPIC),
            (rest, mirror(direction=AWAY), "west", 204, v1.TOPIC_DISPOSAL_DELETE_TOPIC),
            (rest, mirror(direction=AWAY), "east", 403, None),
            (rest, mirror(), "west", 403, None),
            (rest, mirror(), "north", 404, None),
            (rest, mirror(stop=v1.MIRROR_TOPIC_STOP_REVERSE), "east", 400, None),
            (rest, mirror(state=STOPPED), "east", 403, None),
            (allowed, mirror(state=STOPPED), "east", 204, v1.TOPIC_DISPOSAL_DELETE_TOPIC_WITH_DATA),
            (allowed, mirror(state=STOPPED, direction=AWAY), "east", 403, None),
            (allowed, mirror(direction=AWAY), "east", 403, None),
        ]:
            server.has(topic)
            assert (await server("DELETE /topics/orders", cluster=cluster)).status == status, (topic, cluster)
            assert [one.topic_disposal for one in server.commands] == [disposal] * bool(disposal)


@pytest.mark.parametrize(
    ("error", "status"),
    [
        (FailedPreconditionError("Why.", reason="DELETION_PROTECTED"), 400),
        (NotFoundError("Why.", reason="MIRROR_TOPIC_NOT_FOUND"), 404),
        (UnfinishedError("Why."), 503),
        (ClusterTimeoutError("Why.", side=Side.LOCAL), 503),
    ],
)
async def test_a_deletion_that_is_not_done_is_an_error(error, status) -> None:
    async with served() as rest:
        rest.has(mirror())
        result = convert_mirrors.result(Outcome("orders", None, error), describe=None)
        rest.process.responses["ChangeMirrorTopics"] = v1.ChangeMirrorTopicsResponse(results=[result])
        response = await rest("DELETE /topics/orders")
        assert (response.status, response.json["message"]) == (status, f"Why. ({error.reason})")


async def test_a_topic_that_the_link_would_re_create_is_not_deleted() -> None:
    async with served() as rest:
        for name, status in (("orders", 400), ("others", 204)):
            filters = f'{{"topicFilters": [{{"name": "{name}"}}]}}'
            rest.has(mirror(), auto_create_mirror_topics_enable="true", auto_create_mirror_topics_filters=filters)
            assert (await rest("DELETE /topics/orders")).status == status


@pytest.mark.parametrize("state", v1.MirrorTopicState.values()[1:])
@pytest.mark.parametrize("paused", [False, True])
def test_clients_get_only_states_that_they_can_decode(state: "v1.MirrorTopicState.ValueType", paused: bool) -> None:
    of_provider = {"ACTIVE", "FAILED", "PAUSED", "STOPPED", "PENDING_STOPPED"}
    pending = {f"PENDING_{name}" for name in ("MIRROR", "SYNCHRONIZE", "SETUP_FOR_RESTORE", "RESTORE")}
    topic = mirror(state=state, paused=paused)
    assert ClusterView("east", "east", is_for_provider=True).status(topic) in of_provider
    assert ClusterView("east", "east").status(topic) in {
        *of_provider,
        *pending,
        "LINK_FAILED",
        "LINK_PAUSED",
        "SOURCE_UNAVAILABLE",
    }


async def test_the_provider_can_fail_over_while_the_source_is_down() -> None:
    async with served() as rest:
        rest.has(mirror(state=v1.MIRROR_TOPIC_STATE_SOURCE_UNAVAILABLE))
        route = "GET /links/dr/mirrors/orders"
        assert (await rest(route)).json["mirror_status"] == "SOURCE_UNAVAILABLE"
        assert (await rest(route, User_Agent=PROVIDER)).json["mirror_status"] == "ACTIVE"


def test_a_property_comes_back_as_it_was_written_until_its_value_changes() -> None:
    link = described(consumer_offset_group_filters=FILTERS, acl_sync_enable="False", acl_sync_ms="5000")

    def given() -> dict[str, str]:
        return {one.name: one.value for one in properties.read(link) if one.is_set and one.name not in LOGIN}

    written = {"consumer.offset.group.filters": FILTERS, "acl.sync.enable": "False", "acl.sync.ms": "5000"}
    assert given() == {**written, "sasl.mechanism": "PLAIN"}
    link.acl_sync.interval_ms = 9000
    del link.consumer_offset_sync.group_filters[:]
    link.property_texts["consumer.offset.sync.ms"] = "not a number"
    assert given() == {"acl.sync.enable": "False", "acl.sync.ms": "9000", "sasl.mechanism": "PLAIN"}


def test_texts_are_stored_without_secrets_and_only_if_there_are_any() -> None:
    assert stored(acl_sync_ms="7000").property_texts == {"acl.sync.ms": "7000"}
    for link in (stored(), stored(acl_sync_ms="7000")):
        data = records.encode("link/dr", link)
        assert records.decode("link/dr", data).property_texts == link.property_texts  # type: ignore[attr-defined]


def test_properties_that_keep_their_values_are_not_part_of_an_update() -> None:
    same = {"cluster.link.prefix": "west.", "mirror.start.offset.spec": "latest", "sasl.mechanism": "PLAIN"}
    link = described(**same)
    assert properties.write(link, same).fields == []
    assert properties.write(link, {**same, "acl.sync.ms": "7000"}).fields == ["acl_sync", "property_texts"]
    assert "topic_prefix" in properties.write(link, {"cluster.link.prefix": "other."}).fields


def test_a_login_is_replaced_or_removed_as_a_whole() -> None:
    link = described()
    assert properties.write(link, {"sasl.jaas.config": jaas("bob", "new")}).fields == ["remote_cluster.sasl"]
    assert link.remote_cluster.sasl == v1.Sasl(mechanism="PLAIN", username="bob", password="new")  # noqa: S106
    oauth = "a.OAuthBearerLoginModule required clientId='id' clientSecret='s' extension_logicalCluster='lkc-1';"
    properties.write(link, {"sasl.jaas.config": oauth, "local.sasl.jaas.config": jaas("a", "b")})
    expected = v1.OAuth(client_id="id", client_secret="s", extensions={"logicalCluster": "lkc-1"})  # noqa: S106
    assert link.remote_cluster.sasl == v1.Sasl(mechanism="OAUTHBEARER", oauth=expected)
    fields = properties.write(link, {"security.protocol": "SSL", "sasl.jaas.config": None}).fields
    assert fields == ["remote_cluster.sasl", "remote_cluster.security_protocol"]
    assert not link.remote_cluster.HasField("sasl")


def test_only_an_empty_algorithm_switches_the_check_of_names_off() -> None:
    link, name = described(), "ssl.endpoint.identification.algorithm"
    assert properties.write(link, {name: ""}).notes
    assert link.remote_cluster.tls.accept_any_server_name
    assert properties.write(link, {name: None}) == (["remote_cluster.tls"], [])
    assert not link.remote_cluster.HasField("tls")


async def test_no_file_is_opened_and_no_variable_is_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "ca.pem"
    file.write_text(Authority("ca").pem)
    monkeypatch.setenv("PASSWORD", SECRET)
    async with served() as rest:
        for name, value in {
            **dict.fromkeys(("ssl.truststore.location", "ssl.keystore.location", "ssl.ca.location"), str(file)),
            "sasl.jaas.config": f'a.Krb5LoginModule required principal="a" keyTab="{file}";',
        }.items():
            response = await rest("POST /links?link_name=dr", {"configs": configs({**LOGIN, name: value})})
            assert (response.status, rest.commands) == (400, [])
            assert response.json["message"].startswith(f"{name}: the engine opens no file")
        for text in ("${env:PASSWORD}", f"${{file:{file}:key}}"):
            values = {**LOGIN, "config.providers": "env,file", "sasl.jaas.config": jaas("alice", text)}
            await rest("POST /links?link_name=dr", {"configs": configs(values)})
            assert [one.link.remote_cluster.sasl.password for one in rest.commands] == [text]


@pytest.mark.parametrize(
    ("body", "said"),
    [
        (f'{{"configs": [{{"name": "sasl.jaas.config", "value": "{SECRET}'.encode(), "Invalid JSON"),
        (b"[" * 100_000, "The request is invalid"),
        (b'{"source_cluster_id": "\\ud800"}', "Invalid JSON"),
        ({"configs": [{"name": "sasl.jaas.config", "value": [SECRET]}]}, "`configs.0.value`"),
        ({"config": []}, "`config`"),
        ({"configs": configs({"sasl.jaas.config": jaas("alice", SECRET)[:-3]})}, "sasl.jaas.config"),
        ({"configs": configs({"acl.sync.enabled": SECRET})}, "did you mean acl.sync.enable?"),
        ({"configs": configs({"acl.sync.enable": SECRET})}, "expected true or false"),
        ({"configs": configs({"ssl.key.password": SECRET})}, "does not decrypt"),
        ({"configs": configs({"link.mode": "SOURCE"})}, "SOURCE is not supported"),
        ({"destination_cluster_id": "west"}, "Source-initiated"),
        ({"configs": configs({"acl.filters": '{"aclFilters": []}' + " " * 200_000})}, "at most 196,608"),
        (b" " * 600_000, "api.max_message_bytes"),
    ],
    ids=range(13),
)
async def test_bad_input_gets_an_error_without_its_values(body: Any, said: str) -> None:
    async with served() as rest:
        response = await rest("POST /links?link_name=dr", body)
        assert (response.status, rest.commands) == (400, [])
        assert said in response.json["message"]
        assert SECRET not in response.text


@pytest.mark.parametrize(
    ("error", "status", "code"),
    [
        (InvalidArgumentError("a"), 400, 40002),
        (LimitExceededError("a", reason="TOO_MANY_LINKS"), 400, 40002),
        (FailedPreconditionError("a", reason="TIMEOUT_ERROR"), 400, 40002),
        (AlreadyExistsError("a", reason="PREFIX_EXISTS"), 400, 40002),
        (FailedPreconditionError("a", reason="LINK_HAS_MIRROR_TOPICS"), 403, 40301),
        (NotFoundError("a", reason="LINK_NOT_FOUND"), 404, 404),
        (AlreadyExistsError("a", reason="LINK_EXISTS"), 409, 409),
        (TooManyCallsError("a"), 429, 429),
        (ClusterlinkError("a"), 500, 500),
        (NotLeadingError("a"), 503, 50003),
        (StateUnavailableError("a"), 503, 50003),
    ],
)
async def test_only_errors_that_pass_make_a_client_repeat(error: ClusterlinkError, status: int, code: int) -> None:
    async with served() as rest:
        rest.process.response = refusal_of(error)
        response = await rest("POST /links?link_name=dr", {"configs": configs(LOGIN)})
        assert (response.status, response.json["error_code"]) == (status, code)
        assert response.json["message"].endswith(f"a ({error.reason})")


async def test_nothing_looks_deleted_without_a_leader_or_on_another_route() -> None:
    async with served() as rest:
        for route in ("POST /topics", "GET /topics/orders", "POST /acls", "PATCH /links/dr", "GET /kafka/v3/"):
            assert (await rest(route)).status == 501, route
        rest.process.responses, rest.process.response = {}, FailedCall(StatusCode.UNAVAILABLE, "no leader")
        for route, (body, _, _) in ROUTES.items():
            assert (await rest(filled(route), body)).status == 503, route


async def test_an_action_changes_only_topics_of_the_cluster_in_its_path() -> None:
    async with served() as rest:
        for action, topic, cluster, is_sent in [
            *((name, mirror(), "east", True) for name in ("pause", "resume", "promote", "failover")),
            *((name, mirror(direction=AWAY), "east", False) for name in ("pause", "resume", "promote", "failover")),
            ("failover", mirror(direction=AWAY), "west", True),
            ("truncate-and-restore", mirror(state=STOPPED), "west", True),
            ("truncate-and-restore", mirror(state=STOPPED), "east", False),
            ("truncate-and-restore", mirror(state=STOPPED, direction=AWAY), "east", True),
        ]:
            rest.has(topic)
            (result,) = (await rest(f"POST /links/dr/mirrors:{action}", ORDERS, cluster)).json["data"]
            assert (len(rest.commands), result["error_code"]) == ((1, None) if is_sent else (0, 400)), action
            await rest(f"POST /links/dr/mirrors:{action}", {"mirror_topic_name_pattern": ".*"}, cluster)
            assert len(rest.commands) == is_sent
        for cluster, direction in (("east", AWAY), ("west", HOME)):
            await rest("POST /links/dr/mirrors:reverse-and-pause-mirror", ORDERS, cluster)
            assert [one.direction for one in rest.commands] == [direction]
        for body in ({}, {"mirror_topic_name_pattern": "o.*"}, {**ORDERS, "mirror_topic_name_pattern": ".*"}):
            assert ((await rest("POST /links/dr/mirrors:pause", body)).status, rest.commands) == (400, [])
        for route in (
            "POST /links",
            "DELETE /links/dr",
            "DELETE /links/dr/configs/acl.sync.ms",
            "POST /links/dr/mirrors",
        ):
            assert ((await rest(route, cluster="west")).status, rest.commands) == (400, [])


async def test_the_provider_learns_at_once_that_its_action_was_refused() -> None:
    async with served() as rest:
        for reason, code, status in (("STOPPING", 400, 400), ("UNFINISHED", None, 200)):
            result = v1.MirrorTopicResult(name="orders", reason=reason, message="Why.")
            rest.process.responses["ChangeMirrorTopics"] = v1.ChangeMirrorTopicsResponse(results=[result])
            route = "POST /links/dr/mirrors:promote"
            assert (await rest(route, ORDERS)).json["data"][0]["error_code"] == code
            assert (await rest(route, ORDERS, User_Agent=PROVIDER)).status == status


async def test_a_new_mirror_topic_has_the_name_and_the_retention_of_the_request() -> None:
    async with served() as rest:
        settings = configs({"retention.ms": "-1", "segment.ms": "600000", "flush.ms": None})
        body = {"source_topic_name": "a", "mirror_topic_name": "b", "replication_factor": 3, "configs": settings}
        await rest("POST /links/dr/mirrors", body)
        assert [one.mirror_topic for one in rest.commands] == [
            v1.MirrorTopic(
                link="dr",
                source_topic="a",
                name="b",
                replication_factor=3,
                retention_ms=-1,
                config={"segment.ms": "600000"},
            )
        ]
        assert (await rest("POST /links/dr/mirrors", body, Content_Type="text/plain")).status == 400


async def test_an_inbound_link_is_created() -> None:
    async with served() as rest:
        given = configs({"connection.mode": "inbound", "connector.token.sha256": "ab" * 32})
        assert (await rest("POST /links?link_name=dr", {"configs": given})).status == 201
        (link,) = (one.link for one in rest.commands)
        assert (link.connection_mode, link.remote_cluster.connector_token_sha256) == ("INBOUND", "ab" * 32)
