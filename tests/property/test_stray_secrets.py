"""No slip in a file shows a secret. `integration/test_slips.py` does the same with requests to an engine."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from pydantic import ValidationError

from clusterlink_engine import settings
from clusterlink_engine.api import convert
from clusterlink_engine.api.request_limits import check_secrets
from clusterlink_engine.base.errors import ClusterlinkError, InvalidArgumentError
from clusterlink_engine.configs import client, files, link_properties
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.convert import files as conversions
from clusterlink_engine.convert import terraform
from clusterlink_engine.convert.draft import ConvertError
from clusterlink_engine.gateway import settings as gateway
from clusterlink_engine.model.events import decode
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.security.sasl import Sasl
from clusterlink_engine.settings.messages import first_problem
from clusterlink_proto import stray_secrets, v1
from clusterlink_provider.framework.cty import SetValue, Type
from clusterlink_provider.resources.provider import ClusterlinkProvider
from tests.support import commands
from tests.support.provider_calls import ProviderCalls
from tests.support.slips import JAAS, SECRET, SECRET_LINES, assert_hidden, slips
from tests.support.terraform_core import TerraformCore

Reader = Callable[[Path], object]

_CLIENT = "bootstrap.servers=a:1\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=u\nclient.id=c\n"
_LINK = f"{_CLIENT}cluster.link.prefix=dr.\ntopic.config.sync.include=retention.ms\n"
_WITHOUT_EFFECT = (f"basic.auth.user.info={SECRET}", f"schema.registry.ssl.keystore.password={SECRET}")
_MM2 = f"""clusters=a,b
a.bootstrap.servers=a:1
b.bootstrap.servers=b:1
a->b.enabled=true
topics=orders
groups=billing
a.security.protocol=SASL_SSL
a.sasl.mechanism=PLAIN
a.sasl.jaas.config={JAAS}
a.ssl.truststore.password = {SECRET}"""
_CONNECTOR = {
    "connector.class": "MirrorSourceConnector",
    "source.cluster.alias": "a",
    "source.cluster.bootstrap.servers": "a:1",
    "groups": "billing",
    "source.cluster.ssl.truststore.password": SECRET,
    "topics": "orders",
}
_YAML = "kind: KafkaConnector\nspec:\n  class: MirrorSourceConnector\n  config:\n" + "".join(
    f"    {key}: {value}\n" for key, value in _CONNECTOR.items()
)
_TOML = f"""[local_cluster]
bootstrap_servers = ["a:1"]
security_protocol = "SASL_PLAINTEXT"
[local_cluster.sasl]
mechanism = "PLAIN"
username = "u"
password = "{SECRET}"
"""


def link(path: Path) -> object:
    given, message = files.read(path), v1.Link()
    with given.located():
        translation = client.translate(given)
        link_properties.put(message, files.with_contents(translation, given))
    return translation.notes(), link_properties.read(message), message.remote_cluster.sasl.username


def local_cluster(path: Path) -> object:
    return settings.load(None, {"CLUSTERLINK_LOCAL_CLUSTER__PROPERTIES_FILE": str(path)})


def engine(path: Path) -> object:
    return settings.load(path, {})


def converted(path: Path) -> object:
    result = conversions.convert({path.name: path.read_bytes()})
    return f"{result.skipped} {result.refusals} {result.drafts and terraform.render(result.drafts, [])}"


def of_gateway(path: Path) -> object:
    try:
        return gateway.GatewaySettings.model_validate(gateway.load(path, {}))
    except ValidationError as error:
        return first_problem(error, gateway.GatewaySettings)


def output(read: Reader, path: Path, text: str) -> object:
    path.write_text(text)
    try:
        return read(path)
    except (ConfigError, ConvertError, ClusterlinkError) as error:
        return error


@pytest.mark.parametrize(
    ("read", "text"),
    [
        *((link, _LINK + line) for line in (*SECRET_LINES[:6], *_WITHOUT_EFFECT)),
        *((local_cluster, _CLIENT + line) for line in (*SECRET_LINES[:2], f"sasl.password=p\n{_WITHOUT_EFFECT[0]}")),
        *((converted, text) for text in (_LINK + SECRET_LINES[0], _MM2, json.dumps(_CONNECTOR, indent=1), _YAML)),
        *((converted, _LINK + line) for line in _WITHOUT_EFFECT),
        (engine, _TOML),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_no_slip_in_a_file_shows_its_secret(
    read: Reader, text: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    assert not isinstance(output(read, tmp_path / "file", text), Exception)
    for changed in slips(text):
        assert_hidden(output(read, tmp_path / "file", changed), changed)
    assert_hidden(caplog.text)


@pytest.mark.parametrize("line", SECRET_LINES)
def test_a_joined_line_is_refused_with_its_place(line: str, tmp_path: Path) -> None:
    path = tmp_path / "file"
    for name in link_properties.NAMES - link_properties.SECRETS:
        assert str(output(link, path, f"{name}=x{line}")) == f"{path}:1: {name}: {stray_secrets.PROBLEM}"
    assert str(output(of_gateway, path, f"route = 'x{line}'")) == f"route: {stray_secrets.PROBLEM}"
    with pytest.raises(settings.SettingsError, match=rf"^state\.topic: {stray_secrets.PROBLEM}$"):
        settings.load(None, {"CLUSTERLINK_STATE__TOPIC": f"x{line}"})


@pytest.mark.parametrize("words", [f"--source-api-secret {SECRET}", f"--config {SECRET_LINES[0]}", SECRET_LINES[1]])
def test_arguments_without_quotes(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        commands.run("link", "create", "dr", *words.split())
    assert_hidden(capsys.readouterr())


def with_text(kind: Type, text: str) -> Iterator[Any]:
    """Yield a value for each place of a string in a type, except in secrets."""
    if kind.name == "string":
        yield text
    for name, part in (kind.attributes or {}).items():
        if not stray_secrets.is_secret(name):
            yield from (dict.fromkeys(kind.attributes or ()) | {name: value} for value in with_text(part, text))
    for value in with_text(kind.element, text) if kind.element else ():
        yield {"map": {"a": value}, "set": SetValue([value]), "list": [value]}[kind.name]


@pytest.mark.parametrize("resource", ["link", "mirror_topic", "route"])
def test_terraform_refuses_a_secret_in_every_attribute(resource: str) -> None:
    core = TerraformCore(ProviderCalls(ClusterlinkProvider({})), f"clusterlink_{resource}", "")
    for config in with_text(core.type, f"x{SECRET_LINES[1]}"):
        (error,) = core.validate(config)
        assert (error.summary, error.HasField("attribute")) == ("Secret in another value", False)
        assert_hidden(error)


@pytest.mark.parametrize(
    "value",
    [
        *("kafka-secret:9092", "reset-password:v1", "user.password, client.secret , orders", "/etc/sasl.password"),
        *("${file:/etc/client.secret:id}", "User:CN=secret,OU=password", "https://idp/token?client_secret=a"),
        *("kafka-api-secret:9092,b:1", "https://idp.client.secret:8443/token?realm=a&app_secret=b"),
        "{{ .Values.client.secret }}",
    ],
)
def test_names_that_only_resemble_a_secret_are_accepted(value: str) -> None:
    assert not stray_secrets.has_secret(value)
    assert stray_secrets.hide_in_value(value) == value
    assert all(stray_secrets.has_secret(value + line) for line in SECRET_LINES)


@pytest.mark.parametrize("line", SECRET_LINES)
def test_what_an_earlier_version_has_stored_is_hidden(line: str) -> None:
    for state, message in (
        ("INVALID_ARGUMENT", f'Refused: The topic prefix "dr.{line}" is invalid.'),
        ("INVALID_ARGUMENT", f'Refused: sasl is invalid: the SASL mechanism "{line.upper()[:40]}" is unknown.'),
        ("INVALID_ARGUMENT", 'Dry run; nothing was changed. Refused: The topic setting "Zq7c" cannot be synchronized.'),
        ("AUTHENTICATION_ERROR", f'Failed: The broker refused the user "u{line}".'),
    ):
        event = decode(json.dumps({"time": 0, "kind": "COMMAND", "state": state, "message": message}).encode())
        assert event is not None
        assert event.message.startswith(message.partition('"')[0])
        assert event.message.endswith(stray_secrets.HIDDEN)
        assert_hidden(event)
    sasl = Sasl(mechanism="PLAIN", username=f"u{line}", password=SECRET)
    remote = RemoteCluster(bootstrap_servers=("a:1",), security_protocol="SASL_SSL", sasl=sasl)
    shown = convert.link(Link(name="dr", link_id="id", remote=remote, producer_id=1), None, None, 0, None)
    assert_hidden((shown, sasl.principal))
    check_secrets(v1.UpdateLinkRequest(link=shown), shown)  # The link can still be changed.
    with pytest.raises(InvalidArgumentError):
        check_secrets(v1.CreateLinkRequest(link=shown))


@pytest.mark.parametrize("line", SECRET_LINES[:-1])
def test_a_stored_user_name_is_hidden_in_errors_and_in_events_of_any_kind(line: str) -> None:
    message = f'The proxy of "sasl.password": rejected the user "u{line}".'
    event = decode(json.dumps({"time": 0, "kind": "FAILURE", "message": message}).encode())
    assert event is not None
    assert event.message == str(ClusterlinkError(message))
    assert event.message.startswith('The proxy of "sasl.password": rejected the user "u')
    assert_hidden(event)


def test_an_update_may_repeat_a_stored_text_but_never_stores_its_hidden_form() -> None:
    sasl = Sasl(mechanism="PLAIN", username="team-secret=1", password=SECRET)
    remote = RemoteCluster(bootstrap_servers=("a:1",), security_protocol="SASL_SSL", sasl=sasl)
    shown = convert.link(Link(name="dr", link_id="id", remote=remote, producer_id=1), None, None, 0, None)
    request = v1.UpdateLinkRequest(link=shown, update_mask={"paths": ["config", "remote_cluster.tls"]})
    check_secrets(request, shown)
    request.update_mask.paths.append("remote_cluster.sasl")
    with pytest.raises(InvalidArgumentError, match=r"sasl\.username` is hidden"):
        check_secrets(request, shown)
    request.link.remote_cluster.sasl.username = sasl.username
    check_secrets(request, shown)


def test_the_name_of_a_group_does_not_cut_off_the_cause_of_a_refusal() -> None:
    message = 'Refused: Consumer groups are active on it: "team:billing". Stop their consumers first.'
    event = decode(json.dumps({"time": 0, "kind": "COMMAND", "state": "GROUPS_ACTIVE", "message": message}).encode())
    assert event is not None
    assert event.message == message


def test_deeply_nested_settings_are_refused(tmp_path: Path) -> None:
    assert "nested too deeply" in str(output(engine, tmp_path / "file", "a." * 2000 + "a = 1"))
