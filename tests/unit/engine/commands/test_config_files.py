"""Files of Kafka's clients, and commands as Confluent's manual writes them."""

import base64
import json

import pytest

from clusterlink_engine import settings
from clusterlink_engine.configs import client, jaas, text
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.security import pem
from tests.support import ways
from tests.support.commands import run

SECRET = "hunter2-Secret"  # noqa: S105
LINK = f"""\
! Written by hand.
bootstrap.servers=b\\:9092
security.protocol: sasl_ssl
sasl.mechanism PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\
    username="zoë" \\
    password="{SECRET}";
consumer.offset.sync.enable=TRUE
consumer.offset.group.filters={{"groupFilters": [ \\
    {{"name": "*", "patternType": "LITERAL", "filterType": "INCLUDE"}}]}}
connection.mode=OUTBOUND
acks=all
"""


def _create(tmp_path, content, *more):
    file = tmp_path / "link.config"
    file.write_bytes(content if isinstance(content, bytes) else content.encode())
    return run("kafka", "link", "create", "new", "--config", str(file), *more)


@pytest.mark.parametrize("line_break", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
def test_a_file_works_however_it_was_saved(engine, tmp_path, capsys, encoding, line_break):
    assert _create(tmp_path, LINK.replace("\n", line_break).encode(encoding)) == 0
    link = engine.links["new"]
    assert list(link.remote_cluster.bootstrap_servers) == ["b:9092"]
    assert (link.remote_cluster.security_protocol, link.remote_cluster.sasl.username) == ("SASL_SSL", "zoë")
    assert engine.passwords["new"] == [SECRET]
    assert (link.consumer_offset_sync.enable, link.consumer_offset_sync.group_filters[0].name) == (True, "*")
    assert capsys.readouterr().err == "clusterlink: warning: These settings have no effect here: acks.\n"


@pytest.mark.parametrize(
    ("line", "said"),
    [
        (
            f"ssl.trust.store.password={SECRET}",
            "link.config:2: ssl.trust.store.password: unknown setting; did you mean",
        ),
        (SECRET, "link.config:2: unknown setting"),
        (f"{SECRET}=x", "link.config:2: unknown setting"),
        (f"sasl.password=\\u{SECRET}", "link.config:2: \\u must be followed"),
        (f"acl.sync.ms={SECRET}", "link.config:2: acl.sync.ms: the value is invalid"),
        (f'sasl.jaas.config=x.PlainLoginModule required password="{SECRET};', "sasl.jaas.config: has a quote"),
        (f"sasl.jaas.config=x.PlainLoginModule required {SECRET}=x;", "has an unknown option"),
        ("sasl.jaas.config=x.ScramLoginModule required tokenauth=true;", "tokenauth is not supported"),
        ("sasl.jaas.config=x.Krb5LoginModule required useTicketCache=true;", "name a keytab"),
        (
            "sasl.password=${env:NO_SUCH_VARIABLE}",
            "sasl.password: the environment variable NO_SUCH_VARIABLE is not set",
        ),
        ("ssl.truststore.location=none.jks", "ssl.truststore.location: none.jks: cannot be read"),
        ("ssl.truststore.location=link.config", "not a store in PEM, PKCS#12 or JKS"),
        ("ssl.cipher.suites=X", "ssl.cipher.suites: cannot be applied"),
        ("ssl.enabled.protocols=TLSv1.3", "cannot be applied"),
        (
            f"request.timeout.ms=1 \\\nssl.key.password={SECRET}",
            "link.config:2: the line runs into a setting with a secret",
        ),
        (f"sasl.password={SECRET}", "the password has no effect"),
        ("ssl.truststore.certificates=x", "certificates have no effect without TLS"),
        ("link.mode=source", "clusterlink connect"),
        ("clusters=a,b", "clusterlink convert"),
        pytest.param("#" * text.MAX_BYTES, "is larger than 4 MiB", id="large"),
    ],
)
def test_an_error_has_its_place_and_no_value(engine, tmp_path, capsys, line, said):
    assert _create(tmp_path, f"bootstrap.servers=b:9092\n{line}\n") == 2
    printed = capsys.readouterr()
    assert said in printed.err
    assert "hunter2" not in printed.err + printed.out
    assert "new" not in engine.links


def test_all_unknown_settings_are_reported_together(engine, tmp_path, capsys):
    assert _create(tmp_path, "bootstrap.server=b:1\nacl.sync.enabled=true\n") == 2
    assert [line.rpartition(" ")[2] for line in capsys.readouterr().err.splitlines()] == [
        "bootstrap.servers?",
        "acl.sync.enable?",
    ]


def test_references_are_resolved_and_only_a_file_switches_the_check_of_names_off(engine, tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("USER_NAME", "ana")
    (tmp_path / "secrets.properties").write_text("password=a\\\\nb\n")
    lines = "sasl.username=${env:USER_NAME}\nsasl.password=${file:secrets.properties:password}\n"
    base = "bootstrap.servers=b:1\nsecurity.protocol=SASL_SSL\nsasl.mechanisms=PLAIN\nschema.registry.url=${env:NONE}\n"
    assert _create(tmp_path, f"{base}{lines}ssl.endpoint.identification.algorithm=\n") == 0
    remote = engine.links["new"].remote_cluster
    assert (remote.sasl.username, engine.passwords["new"], remote.tls.accept_any_server_name) == (
        "ana",
        ["a\\nb"],
        True,
    )
    assert "switches the check of host names off" in capsys.readouterr().err
    assert run("link", "update", "new", "--config", "ssl.endpoint.identification.algorithm=") == 0
    assert not engine.links["new"].remote_cluster.tls.accept_any_server_name


def test_updates_change_the_login_only_as_they_say(engine, tmp_path, capsys):
    assert _create(tmp_path, LINK.replace("PLAIN", "SCRAM-SHA-512").replace(SECRET, "${vault:kafka:password}")) == 0
    assert "link.config:5: sasl.jaas.config has a reference to an unknown provider" in capsys.readouterr().err
    assert run("link", "update", "new", "--source-api-key", "K", "--source-api-secret", "S") == 0
    assert engine.links["new"].remote_cluster.sasl.mechanism == "SCRAM-SHA-512"
    assert run("link", "update", "new", "--config", "ssl.truststore.location=") == 2
    (tmp_path / "tls.properties").write_text("security.protocol=SSL\nsasl.mechanism=\n")
    assert run("link", "update", "new", "--config-file", str(tmp_path / "tls.properties")) == 0
    assert not engine.links["new"].remote_cluster.sasl.mechanism


def test_logins_of_each_mechanism(engine, tmp_path):
    def translated(login, **more):
        return client.translate({"sasl.jaas.config": login, **more}).properties

    assert jaas.parse("""/* c */ a.B Required x='1"\\'' // c\n y = "\\101\\\\;" z=true""") == (
        "B",
        {"x": "1\"'", "y": "A\\;", "z": "true"},
    )
    assert translated(
        "x.OAuthBearerLoginModule required clientId='c' clientSecret='s' extension_logicalCluster='l';"
    ) == {
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.oauthbearer.client.credentials.client.id": "c",
        "sasl.oauthbearer.client.credentials.client.secret": "s",
        "sasl.oauthbearer.extensions": "logicalCluster=l",
    }
    servers = {"bootstrap.servers": "b-1.x.c2.kafka.eu-west-1.amazonaws.com:9098"}
    assert translated('x.IAMLoginModule required awsRoleArn="arn";', **servers) == {
        "sasl.mechanism": "AWS_MSK_IAM",
        "aws.role.arn": "arn",
        "aws.region": "eu-west-1",
        **servers,
    }
    with pytest.raises(ConfigError, match="OtherLoginModule is not supported"):
        translated("x.OtherLoginModule required;")
    (tmp_path / "a.keytab").write_bytes(b"\x05\x02keys")
    (tmp_path / "client.properties").write_text(
        "bootstrap.servers=b:1\nsecurity.protocol=SASL_PLAINTEXT\nrequest.timeout.ms=9000\n"
        'sasl.jaas.config=x.Krb5LoginModule required useKeyTab=true keyTab="a.keytab" principal="a@R";'
    )
    toml = tmp_path / "clusterlink.toml"
    toml.write_text(f'[local_cluster]\nproperties_file = "{tmp_path}/client.properties"\n', encoding="utf-8-sig")
    local = settings.load(toml, {"CLUSTERLINK_LOCAL_CLUSTER__BOOTSTRAP_SERVERS": "c:2"}).local_cluster
    assert (local.bootstrap_servers, local.sasl.mechanism, local.sasl.username) == (("c:2",), "GSSAPI", "a@R")
    assert base64.b64decode(local.sasl.keytab) == b"\x05\x02keys"


def test_pem_on_continued_lines_is_usable():
    given = {"ssl.keystore.certificate.chain": ways.CLIENT.certificate, "ssl.keystore.key": ways.CLIENT.key}
    found = client.translate({name: value.replace("\n", " ") for name, value in given.items()}).properties
    assert found == given
    pem.client_context(pem.Pems(ways.AUTHORITY.pem, *found.values()), accept_any_server_name=False)


def test_commands_of_confluent(engine, capsys):
    keys = ("--source-api-key", "KEY", "--source-api-secret", SECRET, "--environment", "env-1")
    assert run("kafka", "link", "create", "new", "--source-bootstrap-server", "b:9092", *keys) == 0
    remote = engine.links["new"].remote_cluster
    assert (remote.security_protocol, remote.sasl.mechanism, remote.sasl.username) == ("SASL_SSL", "PLAIN", "KEY")
    assert engine.passwords["new"] == [SECRET]
    printed = capsys.readouterr()
    assert "--password-file" in printed.err
    assert "--environment has no effect" in printed.err
    assert SECRET not in printed.err + printed.out

    assert run("kafka", "link", "delete", "new", "--cluster", "another", "--force") == 2
    assert "but the local cluster of this engine is" in capsys.readouterr().err
    assert run("kafka", "link", "list", "--include-topics", "-o", "json") == 0
    listed = json.loads(capsys.readouterr().out)["links"]
    assert {link["name"]: link["topic_names"] for link in listed} == {"dr": ["orders"], "new": []}
    for state, count in (("active", 1), ("paused", 0)):
        assert run("-o", "human", "kafka", "mirror", "list", "--mirror-status", state) == 0
        assert len(capsys.readouterr().out.splitlines()) == 1 + count
    assert run("kafka", "link", "delete", "new", "misspelt", "--force") == 1
    assert run("kafka", "link", "delete", "new", "--force") == 0
    assert list(engine.links) == ["dr"]
    engine.fail_mirror_topic("orders")
    assert run("kafka", "mirror", "state-transition-error", "list", "orders", "--link", "dr") == 0
    assert "FOREIGN_WRITE" in capsys.readouterr().out


def test_a_regular_expression_may_have_commas(engine):
    assert run("link", "update", "dr", "--include-topics", "regex:a{1,2}", "--include-topics", "b,c*") == 0
    found = [(one.name, one.pattern_type) for one in engine.links["dr"].auto_create_mirror_topics.filters]
    assert found == [("a{1,2}", "REGEX"), ("b", "LITERAL"), ("c", "PREFIXED")]


@pytest.mark.parametrize("line", ['acl.sync.ms="5000"', "acl.sync.enable='true' ", 'security.protocol="SSL"'])
def test_a_value_in_quotes_gets_a_hint(engine, tmp_path, capsys, line):
    _create(tmp_path, f"bootstrap.servers=b:9092\n{line}")
    assert capsys.readouterr().err.count("Quotes are a part of the value") == 1


@pytest.mark.parametrize("line", ["acl.sync.ms=5000 # 5 s", "security.protocol=SSL\t# TLS"])
def test_a_comment_behind_a_value_gets_a_hint(engine, tmp_path, capsys, line):
    _create(tmp_path, f"bootstrap.servers=b:9092\n{line}")
    assert capsys.readouterr().err.count("put the comment on a line of its own") == 1


def test_a_comment_that_becomes_a_part_of_a_name_gets_a_warning():
    (warning,) = client.translate({"sasl.username": "app # production", "sasl.password": f"{SECRET} #1"}).warnings
    assert warning.startswith("Check sasl.username. ")
    assert client.translate({"sasl.username": "app#1"}).warnings == []


@pytest.mark.parametrize("value", ['"SOURCE"', "source # from there"])
def test_quotes_and_comments_do_not_hide_a_refusal(value):
    with pytest.raises(ConfigError, match="SOURCE is not supported"):
        client.translate({"link.mode": value})


def test_a_setting_that_cannot_be_applied_gets_no_hint_at_quotes(engine, tmp_path, capsys):
    _create(tmp_path, 'bootstrap.servers=b:9092\ninterceptor.classes="a.B"')
    printed = capsys.readouterr().err
    assert ("cannot be applied" in printed, "Quotes" in printed) == (True, False)


def test_a_password_may_have_quotes():
    assert client.translate({"sasl.password": f'"{SECRET}"'}).warnings == []


@pytest.mark.parametrize(("rack", "taken"), [("${env:ZONE}", "b"), ("${env:NONE}", None), ("${pod:zone}", None)])
def test_a_rack_that_is_not_known_here_is_left_out(engine, tmp_path, monkeypatch, capsys, rack, taken):
    """The file of an application names the rack of that application."""
    monkeypatch.setenv("ZONE", "b")
    assert _create(tmp_path, f"bootstrap.servers=b:1\nclient.rack={rack}\n") == 0
    assert engine.links["new"].config.get("client.rack") == taken
    assert ("client.rack is left out" in capsys.readouterr().err) == (taken is None)
