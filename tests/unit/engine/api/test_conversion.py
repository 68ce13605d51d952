"""Messages of the API: what a caller sends becomes a spec, and what is stored becomes a message."""

from types import SimpleNamespace
from typing import Any

import pytest

from clusterlink_engine import __version__
from clusterlink_engine.api import convert, convert_mirrors
from clusterlink_engine.api.overview import OverviewMethods
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.checks.descriptions import MirrorDetails, describe
from clusterlink_engine.model.links import ConsumerOffsetSync, Link, LinkSpec, RemoteCluster, TopicConfigSync
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.specs import MirrorTopicSpec
from clusterlink_engine.model.states import LinkState, MirrorTopicState
from clusterlink_engine.model.topic_settings import CONFIGURABLE
from clusterlink_engine.observability.build_info import MODULES
from clusterlink_engine.security.connection import Tls
from clusterlink_engine.security.sasl import OAuth, Sasl
from clusterlink_engine.settings import Limits
from clusterlink_proto import v1
from tests.support.certificates import Authority

SPEC = LinkSpec(
    name="eu",
    remote=RemoteCluster(bootstrap_servers=("a:1", "b:2"), cluster_id="c"),
    topic_prefix="eu.",
    paused=True,
    topic_config_sync=TopicConfigSync(interval_ms=1500, include=("segment.ms",)),
    config={"replica.fetch.min.bytes": "5"},
)
LINK = Link(**dict(SPEC), link_id="id", producer_id=7)
MIRROR = MirrorTopic(
    name="eu.orders",
    link="eu",
    source_topic="orders",
    source_topic_id="1" * 32,
    topic_id="2" * 32,
    partition_count=3,
    replication_factor=2,
    config={"segment.ms": "1"},
    paused=True,
)


def test_what_a_link_responds_to_can_be_sent_again() -> None:
    message = convert.link(LINK, None, None, 4, None)
    assert convert.link_spec(message) == SPEC
    assert (message.link_id, message.mirror_topic_count, message.state) == ("id", 4, v1.LINK_STATE_UNSPECIFIED)


def test_a_link_with_nothing_set_has_the_defaults() -> None:
    groups, remote = ConsumerOffsetSync(enable=True), RemoteCluster(bootstrap_servers=())
    assert convert.link_spec(v1.Link(name="eu")) == LinkSpec(name="eu", remote=remote, consumer_offset_sync=groups)


def test_groups_are_not_copied_with_a_prefix_or_on_request() -> None:
    off = v1.Link(consumer_offset_sync=v1.ConsumerOffsetSync(enable=False))
    assert not convert.link_spec(off).consumer_offset_sync.enable
    assert not convert.link_spec(v1.Link(topic_prefix="eu.")).consumer_offset_sync.enable
    assert not convert.changed_link_spec(v1.Link(), ["consumer_offset_sync"], "eu.").consumer_offset_sync.enable


def test_a_link_that_includes_nothing_shows_what_that_means() -> None:
    plain = LINK.model_copy(update={"topic_config_sync": TopicConfigSync()})
    assert list(convert.link(plain, None, None, 0, None).topic_config_sync.include) == sorted(CONFIGURABLE)


def test_another_link_mode_is_refused() -> None:
    message = v1.Link(name="eu", mode=99)  # type: ignore[arg-type]
    with pytest.raises(InvalidArgumentError) as caught:
        convert.link_spec(message)
    assert caught.value.field == "link.mode"


def test_another_security_protocol_is_refused() -> None:
    with pytest.raises(InvalidArgumentError, match='"TLS" is unknown; use one of PLAINTEXT') as caught:
        convert.link_spec(v1.Link(name="eu", remote_cluster=v1.RemoteCluster(security_protocol="TLS")))
    assert caught.value.field == "link.remote_cluster.security_protocol"


PASSWORD = Sasl(mechanism="PLAIN", username="u", password="hidden")  # noqa: S106 - not a real one
TOKENS = Sasl(
    mechanism="OAUTHBEARER",
    oauth=OAuth(
        token_endpoint_url="https://t/",  # noqa: S106 - likewise
        client_id="c",
        client_secret="hidden",  # noqa: S106 - not a real one
        scope="s",
        parameters={"audience": "a"},
        extensions={"logicalCluster": "l"},
    ),
)
KEY = Sasl(mechanism="AWS_MSK_IAM", username="u", password="hidden", aws_region="eu-central-1")  # noqa: S106 - likewise


def secured(sasl: Sasl) -> Link:
    remote = RemoteCluster(bootstrap_servers=("a:1",), cluster_id="c", security_protocol="SASL_SSL", sasl=sasl)
    return LINK.model_copy(update={"remote": remote})


@pytest.mark.parametrize("sasl", [PASSWORD, TOKENS, KEY], ids=lambda sasl: sasl.mechanism)
def test_how_to_authenticate_getsout_secrets_and_can_be_given(sasl: Sasl) -> None:
    message = convert.link(secured(sasl), None, None, 0, None)
    assert "hidden" not in str(message)
    assert convert.changed_link_spec(message, ["config"]).remote.sasl is None
    with pytest.raises(InvalidArgumentError, match=r"(client_secret|password) is required") as caught:
        convert.changed_link_spec(message, ["remote_cluster.sasl"])
    assert caught.value.field.startswith("link.remote_cluster.sasl")
    if sasl.oauth is not None:
        message.remote_cluster.sasl.oauth.client_secret = "hidden"  # noqa: S105 - not a real one
    else:
        message.remote_cluster.sasl.password = "hidden"  # noqa: S105 - not a real one
    assert convert.link_spec(message).remote.sasl == sasl
    assert "hidden" not in repr(convert.link_spec(message))


@pytest.mark.parametrize(
    ("sasl", "field", "said"),
    [
        ({"mechanism": "NTLM"}, "mechanism", 'mechanism "NTLM" is unknown; use one of PLAIN'),
        ({"mechanism": ""}, "mechanism", "is unknown"),
        ({"mechanism": "PLAIN", "password": "hidden"}, "username", "username is required for PLAIN"),
        ({"mechanism": "PLAIN", "username": "u"}, "password", "password is required for PLAIN"),
        ({"mechanism": "OAUTHBEARER"}, "oauth", "oauth is required for OAUTHBEARER"),
        ({"mechanism": "OAUTHBEARER", "password": "hidden"}, "password", "password cannot be used with OAUTHBEARER"),
        ({"mechanism": "AWS_MSK_IAM", "username": "u", "password": "hidden"}, "aws_region", "aws_region is required"),
        ({"mechanism": "AWS_MSK_IAM", "aws_region": "x"}, "username", "username is required for AWS_MSK_IAM"),
    ],
)
def test_what_is_missing_to_authenticate_is_named(sasl: dict[str, Any], field: str, said: str) -> None:
    message = v1.Link(name="l", remote_cluster=v1.RemoteCluster(security_protocol="SASL_SSL", sasl=v1.Sasl(**sasl)))
    with pytest.raises(InvalidArgumentError, match=said) as caught:
        convert.link_spec(message)
    assert caught.value.field == f"link.remote_cluster.sasl.{field}"
    assert "hidden" not in str(caught.value)


@pytest.mark.parametrize(
    ("oauth", "field", "said"),
    [
        ({"client_secret": ""}, "", "client_secret is required for oauth"),
        ({"token_endpoint_url": ""}, "", "token_endpoint_url is required for oauth"),
        (
            {"token_endpoint_url": "http://t.example/"},
            ".token_endpoint_url",
            "use https, except for an endpoint on the engine's machine",
        ),
        ({"token_endpoint_url": "http://127.0.0.1.example/"}, ".token_endpoint_url", "use https"),
        ({"token_endpoint_url": "file:///etc/passwd"}, ".token_endpoint_url", "write it as https://HOST"),
        ({"token_endpoint_url": "https://u:p@t/"}, ".token_endpoint_url", "must not contain a user name"),
        ({"token_endpoint_url": "https://t/\r\nX: y"}, ".token_endpoint_url", "write it as https://HOST"),
        ({"token_endpoint_url": "https://t:x/"}, ".token_endpoint_url", "URL of the token endpoint is invalid"),
        ({"client_id": "a\nb"}, ".client_id", "control character"),
        ({"parameters": {"client_secret": "x"}}, ".parameters", "`client_secret` cannot be set in `parameters`"),
        ({"extensions": {"auth": "x"}}, ".extensions", "is not a valid extension name"),
        ({"extensions": {"a": "x\x01y"}}, ".extensions", "contains unsupported characters"),
        ({"ca_pem": "x"}, ".ca_pem", "no PEM block"),
    ],
)
def test_what_is_wrong_with_a_token_endpoint_is_named(oauth: dict[str, Any], field: str, said: str) -> None:
    given = {"token_endpoint_url": "https://t/", "client_id": "c", "client_secret": "hidden", **oauth}
    sasl = v1.Sasl(mechanism="OAUTHBEARER", oauth=v1.OAuth(**given))
    message = v1.Link(name="l", remote_cluster=v1.RemoteCluster(security_protocol="SASL_SSL", sasl=sasl))
    with pytest.raises(InvalidArgumentError, match=said) as caught:
        convert.link_spec(message)
    assert caught.value.field == f"link.remote_cluster.sasl.oauth{field}"
    assert "hidden" not in str(caught.value)


def test_a_link_with_a_certificate_can_be_changed_without_its_key() -> None:
    """What the API responses has no key, and goes back to it when something else is changed."""
    client = Authority("tests").issue("mirror")
    tls = Tls(certificate_pem=client.certificate, key_pem=client.key)
    remote = RemoteCluster(bootstrap_servers=("a:1",), cluster_id="c", security_protocol="SSL", tls=tls)
    message = convert.link(LINK.model_copy(update={"remote": remote}), None, None, 0, None)
    assert convert.changed_link_spec(message, ["config"]).config == LINK.config
    with pytest.raises(InvalidArgumentError, match="certificate and its key"):
        convert.changed_link_spec(message, ["remote_cluster.tls"])


def test_what_a_mirror_topic_responses_can_be_sent_again() -> None:
    message = convert_mirrors.mirror_topic(MIRROR, MirrorDetails(describe(MIRROR, None)), partitions=True)
    assert convert_mirrors.mirror_spec(v1.CreateMirrorTopicRequest(mirror_topic=message)) == MirrorTopicSpec(
        link="eu",
        source_topic="orders",
        name="eu.orders",
        replication_factor=2,
        config={"segment.ms": "1"},
        paused=True,
    )
    assert (message.source_topic_id, message.topic_id, message.partition_count) == ("1" * 32, "2" * 32, 3)
    assert message.state == v1.MIRROR_TOPIC_STATE_UNSPECIFIED


def test_a_replication_factor_that_is_not_known_yet_is_not_shown() -> None:
    unknown = MIRROR.model_copy(update={"replication_factor": -1})
    assert convert_mirrors.mirror_topic(unknown, MirrorDetails(describe(unknown, None))).replication_factor == 0


async def test_the_engine_tells_version_cluster_and_limits() -> None:
    local = SimpleNamespace(name="", servers_for_clients=("broker:9092",))
    healthy = SimpleNamespace(problem=None, processes=SimpleNamespace(with_shards=list, remote_sites=set), links={})
    leader: Any = SimpleNamespace(
        settings=SimpleNamespace(
            http=SimpleNamespace(repository_url=""),
            local_cluster=local,
            limits=Limits(max_links=3, min_sync_interval_ms=50),
        ),
        local=SimpleNamespace(cluster_id="cluster"),
        instance_id="instance",
        **dict.fromkeys(("state", "coordinator", "events", "guard"), healthy),
    )
    message = await OverviewMethods(leader).engine(v1.GetEngineRequest())
    assert (message.version, message.local_cluster_id, message.instance_id) == (__version__, "cluster", "instance")
    assert (message.limits.max_links, message.limits.min_sync_interval_ms) == (3, 50)
    assert message.modules == MODULES


@pytest.mark.parametrize("state", LinkState)
def test_every_link_state_is_in_the_api(state: LinkState) -> None:
    assert v1.LinkState.Value(f"LINK_STATE_{state}") > 0


@pytest.mark.parametrize("state", MirrorTopicState)
def test_every_mirror_topic_state_is_in_the_api(state: MirrorTopicState) -> None:
    assert v1.MirrorTopicState.Value(f"MIRROR_TOPIC_STATE_{state}") > 0
