"""`clusterlink convert`, from files to text. tests/acceptance/test_convert.py gives the text to Terraform."""

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.convert import files, patterns, terraform
from clusterlink_engine.convert.draft import ConvertError, Draft, Setting
from clusterlink_engine.model.filters import Filter, select
from clusterlink_proto import v1
from tests.support import commands

_SAMPLES = Path(__file__).parents[3] / "support" / "conversions"
_NAMES = sorted(path.stem for path in _SAMPLES.glob("*.tf"))
_SECRET = "hunter2"  # noqa: S105
_FLOW = "clusters=a,b\na.bootstrap.servers=a.example:9092\na->b.enabled=true\n"
_LOGIN = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n"


class Printed(NamedTuple):
    code: int
    out: str
    err: str


Convert = Callable[[str | bytes], Printed]


@pytest.fixture
def convert(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Convert:
    def run(content: str | bytes) -> Printed:
        file = tmp_path / "link.txt"  # The name says nothing about the kind.
        file.write_bytes(content.encode() if isinstance(content, str) else content)
        printed = Printed(commands.run("convert", str(file)), *capsys.readouterr())
        assert _SECRET not in printed.out + printed.err
        return printed

    return run


def _draft(text: str) -> Draft:
    result = files.convert({"file": text.encode()})
    assert result.refusals == []
    (draft,) = result.drafts
    return draft


def _selected(filters: Any, names: str) -> str:
    found = [Filter(name=one.name, pattern_type=one.pattern_type, filter_type=one.filter_type) for one in filters]
    return " ".join(select(found, names.split()))


@pytest.mark.parametrize("name", _NAMES)
@pytest.mark.parametrize(("encoding", "end"), [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n")])
def test_a_file_gives_its_configuration(convert: Convert, name: str, encoding: str, end: str) -> None:
    printed = convert((_SAMPLES / name).read_text(encoding="utf-8").replace("\n", end).encode(encoding))
    assert (printed.code, printed.out) == (0, (_SAMPLES / f"{name}.tf").read_text())


def test_both_forms_of_a_state_give_the_same(convert: Convert) -> None:
    resources = [
        {"mode": "managed", "type": resource["type"], "values": instance["attributes"]}
        for resource in json.loads((_SAMPLES / "state.json").read_text())["resources"]
        for instance in resource["instances"]
    ]
    module = {"resources": resources[:1], "child_modules": [{"child_modules": [{"resources": resources[1:]}]}]}
    shown = {"format_version": "1.0", "values": {"root_module": module}}
    assert convert(json.dumps(shown)).out == (_SAMPLES / "state.json.tf").read_text()


def test_a_list_of_kubectl_gives_the_same_as_its_resources(convert: Convert) -> None:
    listed = {"kind": "List", "items": list(yaml.safe_load_all((_SAMPLES / "strimzi.yaml").read_text()))}
    assert convert(json.dumps(listed)).out.replace("items[1].", "") == (_SAMPLES / "strimzi.yaml.tf").read_text()


def _state(*links: dict[str, Any], topic_on: str) -> str:
    topic = {
        "cluster_link": [{"link_name": "x"}],
        "kafka_cluster": [{"id": topic_on}],
        "source_kafka_topic": [{"topic_name": "orders"}],
    }
    resources = [
        {"type": "confluent_cluster_link", "instances": [{"attributes": {"link_name": "x", **one}} for one in links]},
        {"type": "confluent_kafka_mirror_topic", "instances": [{"attributes": topic}]},
    ]
    return json.dumps({"terraform_version": "1.11.4", "resources": resources})


def test_the_two_resources_of_a_link_become_one() -> None:
    a, b = ([{"id": name, "bootstrap_endpoint": f"{name}.example:9092"}] for name in "ab")
    pair = {"source_kafka_cluster": a, "destination_kafka_cluster": b}
    initiated = _draft(_state(pair | {"connection_mode": "INBOUND"}, pair | {"link_mode": "SOURCE"}, topic_on="b"))
    halves = [
        {"link_mode": "BIDIRECTIONAL", "local_kafka_cluster": local, "remote_kafka_cluster": remote}
        for local, remote in ((a, b), (b, a))
    ]
    both_ways = _draft(_state(*halves, topic_on="b"))
    for draft in (initiated, both_ways):
        assert (draft.target, list(draft.link.remote_cluster.bootstrap_servers)) == ("b", ["a.example:9092"])
        assert [topic.source_topic for topic in draft.topics] == ["orders"]
    assert (initiated.link.mode, both_ways.link.mode) == (0, v1.LINK_MODE_BIDIRECTIONAL)


def test_mirror_topics_without_their_link_get_one_with_variables() -> None:
    assert "remote_cluster.bootstrap_servers" in _draft(_state(topic_on="b")).inputs


@pytest.mark.parametrize(
    ("lines", "selected"),
    [
        ("", "orders orders.eu ba.x"),
        ("topics=orders\nb->a.enabled=false # passive", "orders"),
        ("topics=" + ",".join(f"shop.topic{number}" for number in range(2000)) + ",orders.eu", "orders.eu"),
        ("topics=orders\na->b.topics=orders.+", "orders.eu"),
        ("topics.blacklist=orders.*", "x.replica ba.x"),
        (
            "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
            "orders orders.eu b.x c.b.x ba.x",
        ),
    ],
    ids=lambda text: text[:30],
)
def test_a_link_selects_the_topics_of_its_flow(lines: str, selected: str) -> None:
    filters = _draft(_FLOW + lines).link.auto_create_mirror_topics.filters
    names = "orders orders.eu heartbeats c.heartbeats c.checkpoints.internal mm2-configs.c.internal x.replica b.x c.b.x ba.x"
    assert _selected(filters, names) == selected


_PARTS = ["a", "b", "-", ".", r"\.", "[.]", ".*", "|", "(a|b)", "[ab]+", "a?", "[a|]"]


@given(
    st.sampled_from(["", "^", "(?!a)", "^(?!a$|b-)"]),
    st.lists(st.sampled_from(_PARTS), min_size=1, max_size=5).map("".join),
    st.lists(st.text("ab.-", min_size=1, max_size=4), min_size=1, max_size=20),
)
def test_filters_select_what_the_expression_matches(beginning: str, rest: str, names: list[str]) -> None:
    expression = beginning + (rest.replace("|", "b") if "!" in beginning else rest)
    filters = patterns.included(Setting(expression, "topics", "file"))
    assert select(filters, names) == [name for name in names if re.fullmatch(expression, name)]


@pytest.mark.parametrize(
    ("lines", "prefix"),
    [
        ("replication.policy.separator=__", "a__"),
        ("replication.policy.separator=\nsource.cluster.alias=", ""),
        ("a->b.source.cluster.alias=eu", "eu."),
    ],
)
def test_the_prefix_is_that_of_the_policy(lines: str, prefix: str) -> None:
    assert _draft(_FLOW + lines).link.topic_prefix == prefix


@pytest.mark.parametrize(("scope", "start"), [("", ""), ("b.", ""), ("a.", "latest"), ("a->b.", "latest")])
def test_a_setting_of_the_consumer_counts_only_where_mirror_maker_reads_it(scope: str, start: str) -> None:
    assert _draft(f"{_FLOW}{scope}consumer.auto.offset.reset=latest").link.mirror_start_offset == start


_IDENTITY = (
    f"{_FLOW}topics=orders\nreplication.policy.class=IdentityReplicationPolicy\nsync.group.offsets.enabled=true\n"
)


@pytest.mark.parametrize("off", ["enabled=false", "interval.seconds=-1", "interval.seconds=-99999999999 # never"])
@pytest.mark.parametrize(
    ("task", "feature"),
    [
        ("sync.topic.acls", "acl_sync"),
        ("sync.group.offsets", "consumer_offset_sync"),
        ("emit.checkpoints", "consumer_offset_sync"),
    ],
)
def test_a_task_that_is_off_stays_off(task: str, feature: str, off: str) -> None:
    assert getattr(_draft(_IDENTITY).link, feature).enable
    assert not _draft(f"{_IDENTITY}{task}.{off}").link.HasField(feature)


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("sync.topic.configs.interval.seconds=-1", "always copies topic settings"),
        ("refresh.topics.enabled=false", "looked for topics only at its start"),
        ("refresh.groups.interval.seconds=-1", "looked for groups only at its start"),
    ],
)
def test_a_task_that_a_link_cannot_switch_off_is_mentioned(line: str, words: str) -> None:
    assert [words in " ".join(_draft(_IDENTITY + more).notes) for more in ("", line)] == [False, True]


def test_settings_that_mirror_maker_excludes_by_default_are_mentioned() -> None:
    words = "min.insync.replicas and unclean.leader.election.enable"
    assert words in " ".join(_draft(_FLOW).notes)
    assert words not in " ".join(_draft(f"{_FLOW}config.properties.exclude=flush.ms").notes)


def test_resources_of_other_kinds_are_named(convert: Convert) -> None:
    assert "link.txt:Secret" in convert((_SAMPLES / "strimzi.yaml").read_text()).err


def test_the_file_in_a_config_map_gives_the_same(convert: Convert) -> None:
    data = {
        "log4j.properties": "log4j.logger.MirrorSourceConnector=INFO",
        "a": (_SAMPLES / "mm2.properties").read_text(),
    }
    printed = convert(yaml.safe_dump({"kind": "ConfigMap", "metadata": {"name": "m"}, "data": data}))
    assert (printed.code, printed.out) == (0, (_SAMPLES / "mm2.properties.tf").read_text())
    assert "m/log4j.properties" in printed.err


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("a->b.transforms=mask", ":5: a->b.transforms: transforms can change"),
        ("b.value.converter=org.apache.kafka.connect.json.JsonConverter", "changes records"),
        (r"a->b.topics=(a)\\1", "back references"),
        ("a->b.topics=[a-z&&[^b]]", "RE2"),
        ("a->b.topics=*", 'Write ".*"'),
        ("a->b.sync.group.offsets.enabled=true # on", "true or false"),
        ("a->b.replication.policy.separator=/", "topic prefix"),
        ("a.security.protocol=SASL_SSL", "sasl.mechanism"),
        ("a.ssl.truststore.locaton=x", "did you mean ssl.truststore.location"),
    ],
)
def test_a_flow_is_refused_alone(convert: Convert, line: str, words: str) -> None:
    printed = convert(f"{_FLOW}b->a.enabled=true\n{line}")
    assert printed.code == 1
    assert "The flow a->b is not converted" in printed.err
    assert words in printed.err
    assert printed.out.startswith("# The flow a->b is not converted")
    assert re.findall(r'^resource "clusterlink_link" "(\w+)"', printed.out, re.MULTILINE) == ["b_to_a"]
    assert convert(_FLOW + line)[:2] == (1, "")


@pytest.mark.parametrize(
    ("content", "words"),
    [
        ("", "nothing to convert"),
        ('resource "confluent_cluster_link" "x" {\n}', "terraform show -json"),
        ("clusters=a,b", "no flow"),
        ('{"groupFilters": []}', "also name its file"),
        ("kind: ConfigMap\ndata: {log4j.properties: log4j.rootLogger=INFO}", "nothing to convert"),
        ("kind: ConfigMap\nmetadata: {name: m}\ndata: {mm2.conf: 'clusters=a,b'}", "link.txt:m/mm2.conf:1: clusters"),
        (f"{_FLOW}${{SOURCE}}.security.protocol=SSL", ":4: a placeholder outside of a value"),
        (f"{_FLOW}{{{{- if .Values.all }}}}\ntopics=.*\n{{{{- end }}}}", "render the template"),
        ("a->b.enabled=true", "add clusters"),
        ("clusters=a,b\na->c.enabled=true", ":2: a->c.enabled"),
        (f'{{"password": "{_SECRET}",\n', ":2: this is not valid JSON"),
        ('[{"a":' * 100_000, "nested too deeply"),
        (f"kind: KafkaMirrorMaker2\npassword: {_SECRET}: x", ":2: this is not valid YAML"),
        (f"kind: KafkaMirrorMaker2\nspec: {{mirrors: {_SECRET}}}", "spec.mirrors: the value has the wrong type"),
        ("kind: KafkaMirrorMaker2\nspec: {mirrors: [{sourceCluster: a, sourceConnector: {}}]}", 'alias "a"'),
        ('{"format_version": "1.0"}', "no confluent_cluster_link"),
        ("connector.class=MirrorCheckpointConnector", "MirrorSourceConnector"),
        (
            '[{"connector.class": "MirrorSource"}, {"connector.class": "MirrorCheckpoint", "source.cluster.alias": "a"}]',
            "same source",
        ),
        ('// Saved from a page\n{"config": {}}', ":1: this is not valid JSON"),
        (b"\x89PNG\0\0\xff", "not text"),
    ],
    ids=lambda value: repr(value)[:30],
)
def test_a_bad_file_gets_a_clear_error(convert: Convert, content: str | bytes, words: str) -> None:
    printed = convert(content)
    assert (printed.code, printed.out) == (2, "")
    assert words in printed.err


@pytest.mark.parametrize(
    "content",
    [
        f'{_FLOW}{_SECRET}";',
        f"{_FLOW}{_SECRET}==",
        f"bootstrap.servers=user:{_SECRET}@broker:9092",
        f'{_LOGIN}sasl.jaas.config=PlainLoginModule required username="x" password="\n{_SECRET}";',
        f"{_LOGIN}ssl.keystore.key={_SECRET}\nssl.key.password={_SECRET}",
        f"{_LOGIN}ssl.keystore.certificate.chain=-----BEGIN PRIVATE KEY----- {_SECRET} -----END PRIVATE KEY-----",
        f"{_LOGIN}sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=https://x:{_SECRET}@login.example",
    ],
)
def test_a_secret_in_a_wrong_place_is_not_printed(convert: Convert, content: str) -> None:
    assert convert(content).code in (0, 1)  # The fixture looks for the secret.


@pytest.mark.parametrize(
    "login", ["${file:/secrets:jaas}", 'PlainLoginModule required username="${env:U}" password="x";']
)
def test_what_a_config_provider_supplies_becomes_a_variable(convert: Convert, login: str) -> None:
    out = convert(f"{_LOGIN}sasl.jaas.config={login}").out
    assert re.search(r"username += var\.link_username", out)
    assert re.search(r"password_wo += var\.link_password", out)


@given(st.sampled_from([name for name in _NAMES if name.endswith((".yaml", ".json"))]), st.data())
def test_no_shape_of_a_document_causes_a_crash(name: str, data: st.DataObject) -> None:
    holder: Any = list(yaml.safe_load_all((_SAMPLES / name).read_text()))
    document = holder if len(holder) > 1 else holder[0]
    while True:
        key = data.draw(st.sampled_from(list(holder) if isinstance(holder, dict) else range(len(holder))))
        if not (isinstance(holder[key], dict | list) and holder[key] and data.draw(st.integers(0, 5))):
            break
        holder = holder[key]
    holder[key] = data.draw(
        st.sampled_from([None, "", "${a:b}\n", "\ud800", -1, 10**30, True, [], [[]], {}, {"a": {}}])
    )
    try:
        result = files.convert({name: json.dumps(document).encode()})
    except (ConvertError, ConfigError):
        return
    assert terraform.render(result.drafts, result.refusals).isascii()


@pytest.mark.parametrize("key", ["groups", "groups.exclude"])
def test_a_comment_behind_groups_is_pointed_out(convert: Convert, key: str) -> None:
    flow = f"{_FLOW}sync.group.offsets.enabled=true\n{key} = billing"
    assert f'{key} has a "#"' in convert(f"{flow} # the shop").out
    assert 'has a "#"' not in convert(f"{flow}#1").out


@pytest.mark.parametrize("key", ["topics", "topics.exclude", "groups", "groups.exclude"])
def test_patterns_in_quotes_are_pointed_out(convert: Convert, key: str) -> None:
    flow = f"{_FLOW}sync.group.offsets.enabled=true\n{key} = "
    assert f"{key} is in quotes" in convert(f'{flow}"orders"').out
    assert f"{key} is in quotes" in convert(f'{flow}orders,"payments"').out
    assert "is in quotes" not in convert(f"{flow}orders").out


def test_a_refused_value_in_quotes_gets_a_hint(convert: Convert) -> None:
    printed = convert(f'{_FLOW}a.security.protocol="SSL"')
    assert printed.code == 1
    assert "SASL_SSL. Quotes are a part of the value" in printed.err


@pytest.mark.parametrize("key", ["topics", "topics.exclude"])
def test_a_comment_behind_topics_is_pointed_out(convert, key):
    printed = convert(f"{_FLOW}{key}=orders,payments # the shop")
    assert printed.code == 1
    assert "seems to end with a comment" in printed.err
