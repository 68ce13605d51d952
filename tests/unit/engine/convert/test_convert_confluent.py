"""`clusterlink convert` with the filter files and the ClusterLink resources of Confluent."""

import json
from pathlib import Path
from typing import Any

import pytest

from clusterlink_engine.convert import files, terraform
from clusterlink_engine.convert.draft import ConvertError, Draft, MirrorTopicDraft
from clusterlink_proto import v1
from tests.support import commands

_LINK = "bootstrap.servers=a.example:9092\nconsumer.offset.sync.enable=true\n"


def _groups(*names: str, **more: Any) -> str:
    return json.dumps({"groupFilters": [{"name": name, "filterType": "INCLUDE", **more} for name in names]}, indent=2)


def _convert(*texts: str) -> files.Conversion:
    return files.convert({f"file{at}": text.encode() for at, text in enumerate(texts)})


def _drafts(*texts: str) -> list[Draft]:
    result = _convert(*texts)
    assert result.refusals == []
    return result.drafts


def _selections(*texts: str) -> list[list[str]]:
    return [[entry.name for entry in draft.link.consumer_offset_sync.group_filters] for draft in _drafts(*texts)]


def test_filter_files_give_the_same_as_their_properties() -> None:
    switches = f"{_LINK}acl.sync.enable=true\nauto.create.mirror.topics.enable=true\n"
    filters = {
        "consumer.offset.group.filters": {"groupFilters": [{"name": "billing"}]},
        "auto.create.mirror.topics.filters": {"topicFilters": [{"name": "shop-", "patternType": "PREFIXED"}]},
        "acl.filters": {"aclFilters": [{"resourceFilter": {"resourceType": "topic"}, "accessFilter": {"host": "*"}}]},
    }
    inline = switches + "".join(f"{key}={json.dumps(value)}\n" for key, value in filters.items())
    assert _drafts(switches, *map(json.dumps, filters.values())) == _drafts(inline)


def test_filters_belong_to_the_only_link_or_to_the_one_before_them() -> None:
    assert _selections(_groups("a"), _LINK) == [["a"]]
    assert _selections(_LINK, _groups("a"), _LINK, _groups("b")) == [["a"], ["b"]]
    with pytest.raises(ConvertError, match="several link files"):
        _convert(_groups("a"), _LINK, _LINK)
    with pytest.raises(ConvertError, match="already has such filters from file1"):
        _convert(_LINK, _groups("a"), _groups("b"))


def test_two_links_can_share_a_filter_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for name, text in (("east", _LINK), ("west", _LINK), ("groups", _groups("billing"))):
        (tmp_path / name).write_text(text, encoding="utf-16")
    assert commands.run("convert", *(str(tmp_path / name) for name in ("east", "groups", "west", "groups"))) == 0
    assert capsys.readouterr().out.count('name = "billing"') == 2


def test_a_link_without_its_filter_file_asks_for_that_file() -> None:
    (refusal,) = _convert(_LINK).refusals
    assert "--consumer-group-filters-json-file" in refusal
    assert "*" not in refusal


def test_filters_do_not_switch_a_feature_on() -> None:
    (draft,) = _drafts("bootstrap.servers=a.example:9092", _groups("a"))
    assert not draft.link.consumer_offset_sync.enable
    assert "consumer.offset.sync.enable is not true" in " ".join(draft.notes)


@pytest.mark.parametrize(("types", "kept"), [(["LOCAL_MIRROR", "REMOTE_MIRROR"], ["a"]), (["REMOTE_MIRROR"], [])])
def test_only_filters_for_local_mirror_topics_are_kept(types: list[str], kept: list[str]) -> None:
    assert _selections(_LINK, _groups("a", topicTypes=types)) == [kept]


def _resource(mode: str = "", opener: str = "", **spec: Any) -> str:
    halves = {"sourceInitiatedLink": {"linkMode": mode, "connectionMode": opener}}
    source = {"sourceKafkaCluster": {"bootstrapEndpoint": "own.example:9092"}}
    return json.dumps({"kind": "ClusterLink", "metadata": {"name": "x"}, "spec": halves | source | spec})


def test_a_sync_without_filters_stays_without_effect() -> None:
    (draft,) = _drafts(_resource(configs={"consumer.offset.sync.enable": "true"}))
    assert draft.link.consumer_offset_sync == v1.ConsumerOffsetSync(enable=False)
    assert "consumer_offset_sync is off" in " ".join(draft.notes)


def test_the_halves_of_a_source_initiated_link_become_one() -> None:
    source = _resource(
        "Source",
        sourceKafkaCluster={"bootstrapEndpoint": "a.example:9093", "tls": {"enabled": True}},
        destinationKafkaCluster={"bootstrapEndpoint": "b.example:9092", "authentication": {"type": "plain"}},
        configs={"security.protocol": "SASL_SSL"},
    )
    (draft,) = _drafts(source, _resource("Destination", mirrorTopics=[{"name": "orders"}]))
    assert draft.link.remote_cluster == v1.RemoteCluster(bootstrap_servers=["a.example:9093"], security_protocol="SSL")
    assert (draft.topics, draft.link.connection_mode) == ([MirrorTopicDraft("orders")], "INBOUND")
    assert "remote_cluster.connector_token_sha256" in draft.inputs


def test_a_link_between_two_active_sites_lets_its_groups_move() -> None:
    lines = "bootstrap.servers=w.example:9092", "link.mode=BIDIRECTIONAL", "cluster.link.prefix=west."
    filters = json.dumps({"groupFilters": [{"name": "*", "patternType": "LITERAL", "filterType": "INCLUDE"}]})
    (draft,) = _drafts(
        "\n".join([*lines, "consumer.offset.sync.enable=true", f"consumer.offset.group.filters={filters}"])
    )
    assert (draft.link.topic_prefix, draft.link.mode) == ("west.", v1.LINK_MODE_UNSPECIFIED)
    assert "remote_prefix = var.file0_remote_prefix" in " ".join(terraform.render([draft]).split())


def test_each_half_of_a_bidirectional_link_with_topics_gets_its_engine() -> None:
    inbound = _resource("Bidirectional", "Inbound", mirrorTopics=[{"name": "a"}])
    (alone,) = _drafts(inbound, _resource("Bidirectional"))
    assert (alone.link.mode, alone.topics) == (v1.LINK_MODE_BIDIRECTIONAL, [MirrorTopicDraft("a")])
    assert "remote_cluster.bootstrap_servers" in alone.inputs  # An inbound half does not use its address.
    first, second = _drafts(
        inbound, _resource("Bidirectional", mirrorTopics=[{"name": "b"}, {"name": "a", "direction": "toSource"}])
    )
    assert first.target != second.target
    assert (first.topics, second.topics) == ([MirrorTopicDraft("a")], [MirrorTopicDraft("b")])


def test_a_login_with_oauth_gets_its_endpoint_and_variables() -> None:
    login = {"type": "oauth", "oauthSettings": {"tokenEndpointUri": "https://login.example/token"}}
    (draft,) = _drafts(_resource(sourceKafkaCluster={"authentication": login}))
    assert draft.link.remote_cluster.sasl.oauth.token_endpoint_url == "https://login.example/token"  # noqa: S105
    assert {"remote_cluster.sasl.oauth.client_id", "remote_cluster.sasl.oauth.client_secret"} <= draft.inputs.keys()


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"sourceKafkaCluster": None}, "spec.sourceKafkaCluster: the value is missing"),
        ({"sourceKafkaCluster": {"authentication": {"type": "digest"}}}, "authentication: a link cannot log in"),
        ({"mirrorTopics": [{"name": "a", "state": "STOP"}]}, "state: the state is unknown"),
        ({"mirrorTopics": [{"name": "a", "direction": "toSource"}]}, "needs a bidirectional link"),
        ({"mirrorTopics": [{"name": "a b"}]}, "not a valid name"),
        ({"consumerGroupFilters": [{"title": "a"}]}, "unknown key title"),
    ],
)
def test_a_resource_is_refused_with_the_path_of_the_mistake(spec: dict[str, Any], words: str) -> None:
    (refusal,) = _convert(_resource(**spec)).refusals
    assert words in refusal
