"""Settings: file, then environment, then flags; unknown keys and wrong values are refused by name, on one line."""

import re
from pathlib import Path
from typing import Any

import pytest

from clusterlink_engine.base.address import parse_address
from clusterlink_engine.settings import Settings, SettingsError, load

_ROOT = Path(__file__).parents[4]
_TOKEN = f"{{ name = 'ci', role = 'admin', sha256 = '{'0' * 64}' }}"
_TLS = "tls = { certificate_file = 'a', key_file = 'b' }"
_LOCAL = {"CLUSTERLINK_LOCAL_CLUSTER__BOOTSTRAP_SERVERS": '["a:1"]'}


def write(path: Path, text: str) -> Path:
    file = path / "clusterlink.toml"
    file.write_text(text, encoding="utf-8")
    return file


def test_defaults_need_nothing_but_the_local_cluster() -> None:
    settings = load(None, _LOCAL)
    assert settings == Settings.model_validate({"local_cluster": {"bootstrap_servers": ["a:1"]}})
    assert settings.api.listen == "127.0.0.1:7171"
    assert settings.replication.grace_ms == 2000


def test_the_environment_overrides_the_file_and_flags_override_both(tmp_path: Path) -> None:
    file = write(
        tmp_path,
        """
        log_level = "error"
        [local_cluster]
        bootstrap_servers = ["file:1", "file:2"]
        [api]
        listen = "127.0.0.1:1"
        [replication]
        grace_ms = 1
        produce_connections = 1
        watch_interval_ms = 100
        """,
    )
    environment = {
        "CLUSTERLINK_REPLICATION__GRACE_MS": "2",
        "CLUSTERLINK_REPLICATION__PRODUCE_CONNECTIONS": "2",
        "CLUSTERLINK_LOCAL_CLUSTER__BOOTSTRAP_SERVERS": '["environment:1"]',
    }
    settings = load(file, environment, {"replication": {"grace_ms": 3}, "log_level": "debug"})
    assert settings.replication.watch_interval_ms == 100
    assert settings.replication.produce_connections == 2
    assert settings.replication.grace_ms == 3
    assert settings.local_cluster.bootstrap_servers == ("environment:1",)
    assert settings.api.listen == "127.0.0.1:1"
    assert settings.log_level == "debug"


@pytest.mark.parametrize(
    ("api", "is_local"),
    [
        ("listen = '127.0.0.1:0'", True),
        ("listen = '[::1]:7171'", True),
        ("listen = 'unix:///run/clusterlink/api.sock'", True),
        (f"listen = '0.0.0.0:7171'\n{_TLS}\ntokens = [{_TOKEN}]", False),
        (
            "listen = 'a.example:7171'\ncertificates = [{ name = 'a', role = 'viewer' }]\n"
            "tls = { certificate_file = 'a', key_file = 'b', client_ca_file = 'c' }",
            False,
        ),
    ],
)
def test_the_api_listens_where_it_is_safe(tmp_path: Path, api: str, is_local: bool) -> None:
    assert load(write(tmp_path, f"[api]\n{api}"), _LOCAL).api.is_local is is_local


@pytest.mark.parametrize(
    ("text", "tls", "serves_api"),
    [
        ("", None, True),
        (f"[api]\n{_TLS}", None, True),
        (f"[api]\n{_TLS}\n[http]\nlisten = ''", None, True),
        (f"[http]\n{_TLS}", "a", True),
        ("[api]\nlisten = 'unix:///run/api.sock'", None, False),
        (f"[api]\nlisten = 'unix:///run/api.sock'\ntokens = [{_TOKEN}]", None, True),
        (f"[api]\n{_TLS}\ntokens = [{_TOKEN}]\n[http]\nlisten = '0.0.0.0:1'", "a", True),
        (
            f"[api]\ntokens = [{_TOKEN}]\n[http]\nlisten = '0.0.0.0:1'\ntls = {{ certificate_file = 'h', key_file = 'b' }}",
            "h",
            True,
        ),
        ("[http]\nlisten = '0.0.0.0:1'\nopen_metrics = true", None, False),
        (f"[api]\ntokens = [{_TOKEN}]\n[http]\nlisten = '0.0.0.0:1'\nopen_metrics = true", None, False),
        (f"[api]\n{_TLS}\n[http]\nlisten = '0.0.0.0:1'\nopen_metrics = true", "a", False),
    ],
)
def test_what_is_served_over_http_and_with_which_certificate(
    tmp_path: Path, text: str, tls: str | None, serves_api: bool
) -> None:
    settings = load(write(tmp_path, text), _LOCAL)
    found = settings.http.tls_beside(settings.api)
    assert (found and str(found.certificate_file)) == tls
    assert (not settings.http.obstacle(settings.api)) is serves_api


def test_the_socket_of_the_api(tmp_path: Path) -> None:
    for listen in ("unix:///run/api.sock", "unix:/run/api.sock"):
        assert load(write(tmp_path, f"[api]\nlisten = '{listen}'"), _LOCAL).api.socket == Path("/run/api.sock")
    assert load(None, _LOCAL).api.socket is None


def test_a_token_in_place_of_its_hash_is_not_repeated(tmp_path: Path) -> None:
    with pytest.raises(SettingsError) as caught:
        load(write(tmp_path, f"[api]\ntokens = [{_TOKEN.replace('0' * 64, 'a-secret')}]"), _LOCAL)
    assert "a-secret" not in str(caught.value)


def test_other_variables_are_none_of_the_engines_business() -> None:
    others = {
        "PATH": "/bin",
        "CLUSTERLINK_ENDPOINT": "x",
        "CLUSTERLINK_TOKEN": "x",
        "CLUSTERLINK_BUILD": "pure",
        "CLUSTERLINK_TERRAFORM_VERSION": "x",
        "CLUSTERLINK_TEST_SOURCE_VERSION": "x",
    }
    assert load(None, {**_LOCAL, **others}) == load(None, _LOCAL)


def test_what_kubernetes_adds_for_services_is_not_a_setting() -> None:
    """A Service with the name of the engine has variables that begin as settings do."""
    service = {
        "CLUSTERLINK_SERVICE_HOST": "10.0.0.7",
        "CLUSTERLINK_SERVICE_PORT_API": "7171",
        "CLUSTERLINK_PORT": "tcp://10.0.0.7:7171",
        "CLUSTERLINK_PORT_7171_TCP_ADDR": "10.0.0.7",
        "CLUSTERLINK_PEERS_SERVICE_HOST": "10.0.0.8",
        "CLUSTERLINK_PEERS_PORT_7173_TCP": "tcp://10.0.0.8:7173",
    }
    assert load(None, {**_LOCAL, **service}) == load(None, _LOCAL)
    with pytest.raises(SettingsError, match="port"):
        load(None, {**_LOCAL, "CLUSTERLINK_PORT": "7171"})


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("colour = 1", "colour: unknown setting"),
        (
            "[replication]\nbufer_bytes = 1",
            "replication.bufer_bytes: unknown setting; did you mean replication.buffer_bytes?",
        ),
        ("[api.tls]\nkeyfile = 'a'", "api.tls.keyfile: unknown setting; did you mean api.tls.key_file?"),
        ("[api]\ntokens = 'x'", 'api.tokens: expected a list, such as ["a", "b"]'),
        ("workers = 'x'", "workers: expected a whole number"),
        ("workers = 0", "workers: must be greater than or equal to 1"),
        (
            "[local_cluster]\nbootstrap.servers = 'a:1'",
            "local_cluster.bootstrap: unknown setting; did you mean local_cluster.bootstrap_servers?",
        ),
        ("[somewhere]\nelse = 1", "somewhere: unknown setting"),
        ("[local_cluster]\npassword = 'x'", "local_cluster.password: unknown setting"),
        ("log_level = 'loud'", "log_level: "),
        ("[api]\nlisten = '0.0.0.0:7171'", "api.listen: 0.0.0.0:7171 is not a loopback address, so TLS is required"),
        (
            f"[api]\nlisten = '0.0.0.0:7171'\ntokens = [{_TOKEN}]",
            "api.listen: 0.0.0.0:7171 is not a loopback address, so",
        ),
        (
            f"[api]\nlisten = 'a:1'\n{_TLS}",
            "api.listen: a:1 is not a loopback address, so authentication is required; set api.tokens",
        ),
        (
            "[api]\nlisten = 'unix:api.sock'",
            'api.listen: "unix:api.sock" is not a valid socket; write it as unix:///path',
        ),
        (
            "[http]\nlisten = '0.0.0.0:7172'",
            "http.listen: 0.0.0.0:7172 is not a loopback address, so TLS is required; set api.tls or http.tls, or set "
            "http.open_metrics to serve only metrics, to everyone",
        ),
        (
            f"[api]\n{_TLS}\n[http]\nlisten = '0.0.0.0:7172'",
            "http.listen: 0.0.0.0:7172 is not a loopback address, so authentication is required; set api.tokens, or set",
        ),
        (f"[api]\ntokens = [{_TOKEN}]\n[http]\nlisten = 'a:1'", "http.listen: a:1 is not a loopback address, so TLS"),
        ("[http]\nlisten = 'a'", 'http.listen: "a" is not a valid address; write it as host:port'),
        (
            "[http]\ntls = { certificate_file = 'a', key_file = 'a', client_ca_file = 'ca' }\n"
            "[peers]\ntls = { certificate_file = 'a', key_file = 'a', ca_file = 'ca' }",
            "http.tls.client_ca_file and peers.tls.ca_file are the same file",
        ),
        (f"[api]\ntokens = [{_TOKEN.replace('ci', 'a b')}]", "api.tokens.0.name: "),
        (f"[api]\ntokens = [{_TOKEN.replace('admin', 'owner')}]", "api.tokens.0.role: "),
        (f"[api]\ntokens = [{_TOKEN.replace('0', 'z')}]", "api.tokens.0.sha256: "),
        (f"[api]\ntokens = [{_TOKEN}, {_TOKEN}]", "api.tokens: two tokens have the same name"),
        (f"[api]\ntokens = [{_TOKEN}, {_TOKEN.replace('ci', 'other')}]", "api.tokens: two tokens have the same sha256"),
        ("[api]\ntls = { certificate_file = 'a' }", "api.tls.key_file: is required"),
        (
            f"[api]\n{_TLS}\ncertificates = [{{ name = 'a', role = 'admin' }}]",
            "api.certificates: client certificates need a CA",
        ),
        ("[api]\ncertificates = [{ name = 'a', role = 'admin' }]", "api.certificates: client certificates need a CA"),
        (
            "[api]\ntls = { certificate_file = 'a', key_file = 'a', client_ca_file = 'ca' }\n"
            "[peers]\ntls = { certificate_file = 'a', key_file = 'a', ca_file = 'ca' }",
            "api.tls.client_ca_file and peers.tls.ca_file are the same file",
        ),
        ("[api]\nlisten = '127.0.0.1'", 'api.listen: "127.0.0.1" is not a valid address; write it as host:port'),
        ("[limits]\nmax_links = -1", "limits.max_links: "),
        ("[limits]\nmax_links = 'many'", "limits.max_links: "),
        ("[state]\ntopic = 'no spaces'", "state.topic: "),
        ("[replication]\nproduce_connections = 17", "replication.produce_connections: "),
        ("[replication]\ngrace_ms = -1", "replication.grace_ms: "),
        ("api = 1", "api: expected a section"),
    ],
)
def test_a_wrong_file_is_refused_on_one_line_that_names_the_key(tmp_path: Path, text: str, said: str) -> None:
    with pytest.raises(SettingsError) as caught:
        load(write(tmp_path, text), _LOCAL)
    assert str(caught.value).startswith(said)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("environment", "said"),
    [
        (
            {},
            "local_cluster.bootstrap_servers: is required; set it in a file and use --config FILE, or set CLUSTERLINK_",
        ),
        (
            {"CLUSTERLINK_LOCAL_CLUSTERR__BOOTSTRAP_SERVERS": "a:1"},
            "local_clusterr: unknown setting; did you mean local_cluster?",
        ),
        ({"CLUSTERLINK_LOCAL_CLUSTER__SECURITY_PROTOCOL": "PLAINTEXT"}, "local_cluster.bootstrap_servers: is required"),
        ({"CLUSTERLINK_LOCAL_CLUSTER__BOOTSTRAP_SERVERS": "[]"}, "local_cluster.bootstrap_servers: "),
        ({"CLUSTERLINK_LOCAL_CLUSTER__BOOTSTRAP_SERVERS": '["a"]'}, 'local_cluster.bootstrap_servers: "a" is not'),
        (
            {"CLUSTERLINK_LOCAL_CLUSTER__BOOTSTRAP_SERVERS": "SSL://a:1"},
            'local_cluster.bootstrap_servers: "SSL://a:1" does',
        ),
        ({"CLUSTERLINK_LOCAL_CLUSTER__BOOTSTRAP_SERVERS": "[a:1]"}, "local_cluster.bootstrap_servers: "),
        ({"CLUSTERLINK_LOCAL_CLUSTER__SECURITY_PROTOCOL": "TLS", **_LOCAL}, "local_cluster.security_protocol: "),
        (
            {"CLUSTERLINK_LOCAL_CLUSTER__TLS__CA_FILE": "/nowhere", **_LOCAL},
            "local_cluster.tls: ca_file: /nowhere cannot be",
        ),
        (
            {"CLUSTERLINK_LOCAL_CLUSTER__TLS__CA_PEM": "x", **_LOCAL},
            "local_cluster.tls.ca_pem: it contains no PEM block",
        ),
        ({"CLUSTERLINK_NONSENSE": "1", **_LOCAL}, "nonsense: unknown setting; unset the variable CLUSTERLINK_NONSENSE"),
        ({"CLUSTERLINK_WORKERS__COUNT": "1", **_LOCAL}, "workers: expected a whole number"),
        ({"CLUSTERLINK_API__PORT": "1", **_LOCAL}, "api.port: unknown setting"),
    ],
)
def test_a_wrong_variable_is_refused_on_one_line_that_names_the_key(environment: dict[str, str], said: str) -> None:
    with pytest.raises(SettingsError) as caught:
        load(None, environment)
    assert str(caught.value).startswith(said)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize("password", ["123", "true", "null", '["a"]', '{"a": 1}', "a__b", "MiXed"])
def test_a_password_in_a_variable_stays_text(password: str) -> None:
    login = {
        "SECURITY_PROTOCOL": "SASL_SSL",
        "SASL__MECHANISM": "PLAIN",
        "SASL__USERNAME": "7",
        "SASL__PASSWORD": password,
    }
    environment = {f"CLUSTERLINK_LOCAL_CLUSTER__{name}": value for name, value in login.items()}
    sasl = load(None, _LOCAL | environment).local_cluster.sasl
    assert sasl is not None
    assert (sasl.username, sasl.password) == ("7", password)


@pytest.mark.parametrize("key", ["_env_file", "_secrets_dir", "_cli_parse_args", "self", "model_config"])
def test_a_key_in_the_file_is_no_option_of_the_library(tmp_path: Path, key: str) -> None:
    with pytest.raises(SettingsError, match=f"{key}: unknown setting"):
        load(write(tmp_path, f"{key} = 'x'"), _LOCAL)


def test_a_section_with_a_value_of_its_own_is_refused() -> None:
    with pytest.raises(SettingsError, match="api"):
        load(None, {**_LOCAL, "CLUSTERLINK_API": "x", "CLUSTERLINK_API__LISTEN": "127.0.0.1:1"})


@pytest.mark.parametrize(
    ("content", "said"), [(b"a = [", "is not valid TOML"), (b"a = '\xff'", "cannot be read: it is not text in UTF-8")]
)
def test_a_file_that_is_not_toml_is_refused_with_its_name(tmp_path: Path, content: bytes, said: str) -> None:
    file = tmp_path / "clusterlink.toml"
    file.write_bytes(content)
    with pytest.raises(SettingsError) as caught:
        load(file, _LOCAL)
    assert str(caught.value).startswith(f"{file}: {said}")


def test_a_file_that_is_not_there_is_refused_with_its_name(tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match="cannot be read: No such file"):
        load(tmp_path / "none.toml", _LOCAL)


def test_settings_cannot_be_changed() -> None:
    settings: Any = load(None, _LOCAL)
    with pytest.raises(ValueError, match="frozen"):
        settings.api.listen = "127.0.0.1:1"


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("localhost:9092", ("localhost", 9092)),
        ("[::1]:9092", ("::1", 9092)),
        ("10.0.0.1:0", ("10.0.0.1", 0)),
        ("a.b-c.example:65535", ("a.b-c.example", 65535)),
    ],
)
def test_addresses_are_split(text: str, address: tuple[str, int]) -> None:
    assert parse_address(text) == address


@pytest.mark.parametrize("text", ["", "a", "a:", ":1", "a:b", "a:65536", "a:-1", "a: 1", "[]:1", "a:1.5"])
def test_what_is_no_address_is_refused_and_shown(text: str) -> None:
    with pytest.raises(ValueError, match="is not a valid address; write it as host:port"):
        parse_address(text)


def test_bootstrap_servers_may_be_a_text_with_commas() -> None:
    found = load(None, {"CLUSTERLINK_LOCAL_CLUSTER__BOOTSTRAP_SERVERS": "a:1, PLAINTEXT://b:2/"})
    assert found.local_cluster.bootstrap_servers == ("a:1", "b:2")


def test_the_log_level_is_accepted_in_any_case(tmp_path: Path) -> None:
    assert load(write(tmp_path, 'log_level = "INFO"'), _LOCAL).log_level == "info"
    assert load(None, {"CLUSTERLINK_LOG_LEVEL": "Debug", **_LOCAL}).log_level == "debug"


@pytest.mark.parametrize("line", ["log_level = INFO", "api.listen = 127.0.0.1:7171", "a = [127.0.0.1:9092]"])
def test_a_text_without_quotes_gets_a_hint(tmp_path, line):
    with pytest.raises(SettingsError, match=r"line 1.*needs quotes"):
        load(write(tmp_path, line), _LOCAL)


def test_a_setting_that_was_appended_to_a_section_is_sent_to_the_top(tmp_path):
    with pytest.raises(SettingsError, match="move log_level above the first section"):
        load(write(tmp_path, '[local_cluster]\nbootstrap_servers = ["a:1"]\nlog_level = "INFO"'), {})


def test_the_variables_of_clients_do_not_stop_an_engine() -> None:
    sources = [path for part in ("engine", "provider", "proto") for path in (_ROOT / part / "src").rglob("*.py")]
    pattern = re.compile(r'_VARIABLE(?:: Final)? = "(CLUSTERLINK_\w+)"')
    variables = {name for path in sources for name in pattern.findall(path.read_text(encoding="utf-8"))}
    assert "CLUSTERLINK_PROXY" in variables
    assert load(None, _LOCAL | dict.fromkeys(variables, "x")) == load(None, _LOCAL)
