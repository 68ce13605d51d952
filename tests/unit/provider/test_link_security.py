"""Rules between the security attributes of a link, and the password in messages and states."""

from typing import Any

import pytest

from clusterlink_proto import v1
from clusterlink_provider.framework.cty import UNKNOWN, SetValue
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources.link import convert, security_rules

Object = dict[str, Any]
NOTHING = {"password": None, "password_wo": None, "password_wo_version": None}
SCRAM: Object = {"mechanism": "SCRAM-SHA-256", "username": "u", **NOTHING, "oauth": None, "aws_region": None}
SCRAM |= dict.fromkeys(("aws_role_arn", "keytab", "keytab_wo", "keytab_wo_version", "kerberos_service_name"))
PASSWORD = {**SCRAM, "password": "hidden"}
WRITTEN = {**SCRAM, "password_wo": "hidden", "password_wo_version": 1}
SASL = ("remote_cluster", "sasl")
OAUTH: Object = {
    "token_endpoint_url": "https://t/",
    "client_id": "c",
    "client_secret": "hidden",
    **dict.fromkeys(("client_secret_wo", "client_secret_wo_version", "scope", "parameters", "extensions", "ca_pem")),
}
WRITTEN_OAUTH = {**OAUTH, "client_secret": None, "client_secret_wo": "hidden", "client_secret_wo_version": 1}
BEARER = {**SCRAM, "mechanism": "OAUTHBEARER", "username": None, "oauth": OAUTH}
MSK = {**PASSWORD, "mechanism": "AWS_MSK_IAM", "aws_region": "eu-central-1"}
ROLE = {**MSK, "username": None, "password": None, "aws_role_arn": "arn:aws:iam::111122223333:role/mirror"}
KERBEROS = {**SCRAM, "mechanism": "GSSAPI", "keytab": "BQI=", "kerberos_service_name": "broker"}
NO_TLS: Object = {
    **dict.fromkeys(("ca_pem", "certificate_pem", "key_pem", "key_pem_wo", "key_pem_wo_version")),
    "accept_any_server_name": False,
}
KEY = {**NO_TLS, "ca_pem": "a", "certificate_pem": "c", "key_pem": "hidden"}
WRITTEN_KEY = {**KEY, "key_pem": None, "key_pem_wo": "hidden", "key_pem_wo_version": 1}
TLS = ("remote_cluster", "tls")


def remote(protocol: Any, sasl: Any = None, tls: Any = None) -> Object:
    servers = SetValue(["a:1"])
    return {
        "bootstrap_servers": servers,
        "cluster_id": None,
        "security_protocol": protocol,
        "sasl": sasl,
        "tls": tls,
        "proxy": None,
        "connector_token_sha256": None,
    }


@pytest.mark.parametrize(
    ("protocol", "sasl", "summary", "path"),
    [
        (None, None, None, ()),
        ("PLAINTEXT", None, None, ()),
        ("SASL_PLAINTEXT", None, "Missing sasl", ("remote_cluster", "security_protocol")),
        ("SASL_PLAINTEXT", PASSWORD, None, ()),
        ("SASL_PLAINTEXT", WRITTEN, None, ()),
        ("SASL_PLAINTEXT", UNKNOWN, None, ()),
        (UNKNOWN, None, None, ()),
        (UNKNOWN, PASSWORD, None, ()),
        (None, PASSWORD, "Unexpected sasl", SASL),
        ("PLAINTEXT", WRITTEN, "Unexpected sasl", SASL),
        ("SSL", PASSWORD, "Unexpected sasl", SASL),
        ("SASL_SSL", None, "Missing sasl", ("remote_cluster", "security_protocol")),
        ("SASL_SSL", PASSWORD, None, ()),
        ("SASL_SSL", ROLE, None, ()),
        ("SASL_SSL", {**ROLE, "aws_role_arn": UNKNOWN}, None, ()),
        ("SASL_SSL", {**ROLE, "username": "u"}, "Unexpected username", (*SASL, "username")),
        ("SASL_SSL", {**PASSWORD, "aws_role_arn": "a"}, "Unexpected aws_role_arn", (*SASL, "aws_role_arn")),
        ("SASL_SSL", KERBEROS, None, ()),
        ("SASL_SSL", {**KERBEROS, "password": "p"}, "Unexpected password", (*SASL, "password")),
        ("SASL_SSL", {**PASSWORD, "keytab": "k"}, "Unexpected keytab", (*SASL, "keytab")),
        ("SASL_PLAINTEXT", SCRAM, None, ()),
        ("SASL_PLAINTEXT", {**SCRAM, "password": UNKNOWN}, None, ()),
        ("SASL_PLAINTEXT", {**SCRAM, "password_wo": UNKNOWN}, None, ()),
        ("SASL_PLAINTEXT", {**PASSWORD, "password_wo": UNKNOWN}, None, ()),
        ("SASL_PLAINTEXT", {**WRITTEN, "password": "hidden"}, "Two values for password", (*SASL, "password_wo")),
        (
            "SASL_PLAINTEXT",
            {**WRITTEN, "password_wo_version": None},
            "Missing password_wo_version",
            (*SASL, "password_wo"),
        ),
        ("SASL_PLAINTEXT", {**WRITTEN, "password_wo_version": UNKNOWN}, None, ()),
        (
            "SASL_PLAINTEXT",
            {**PASSWORD, "password_wo_version": 1},
            "Unexpected password_wo_version",
            (*SASL, "password_wo_version"),
        ),
        ("SASL_SSL", BEARER, None, ()),
        ("SASL_SSL", {**BEARER, "oauth": WRITTEN_OAUTH}, None, ()),
        ("SASL_SSL", {**BEARER, "oauth": UNKNOWN}, None, ()),
        ("SASL_SSL", {**BEARER, "mechanism": UNKNOWN}, None, ()),
        ("SASL_SSL", {**BEARER, "oauth": None}, "Missing oauth", SASL),
        ("SASL_SSL", {**BEARER, "username": "u"}, "Unexpected username", (*SASL, "username")),
        ("SASL_SSL", {**BEARER, "password": "hidden"}, "Unexpected password", (*SASL, "password")),
        ("SASL_SSL", {**PASSWORD, "oauth": OAUTH}, "Unexpected oauth", (*SASL, "oauth")),
        (
            "SASL_SSL",
            {**BEARER, "oauth": {**OAUTH, "client_secret_wo": "hidden"}},
            "Two values for client_secret",
            (*SASL, "oauth", "client_secret_wo"),
        ),
        (
            "SASL_SSL",
            {**BEARER, "oauth": {**WRITTEN_OAUTH, "client_secret_wo_version": None}},
            "Missing client_secret_wo_version",
            (*SASL, "oauth", "client_secret_wo"),
        ),
        ("SASL_SSL", MSK, None, ()),
        ("SASL_SSL", {**MSK, "aws_region": None}, "Missing aws_region", SASL),
        ("SASL_SSL", {**MSK, "username": None}, "Missing username", SASL),
        ("SASL_SSL", {**PASSWORD, "aws_region": "x"}, "Unexpected aws_region", (*SASL, "aws_region")),
    ],
)
def test_rules(protocol: Any, sasl: Any, summary: str | None, path: tuple[str, ...]) -> None:
    diagnostics = Diagnostics()
    security_rules.validate({"remote_cluster": remote(protocol, sasl)}, diagnostics)
    assert [(item.summary, item.path) for item in diagnostics] == ([(summary, path)] if summary else [])
    assert "hidden" not in str(diagnostics)


@pytest.mark.parametrize(
    ("protocol", "tls", "summary", "path"),
    [
        ("SSL", NO_TLS, None, ()),
        ("SSL", UNKNOWN, None, ()),
        ("SSL", KEY, None, ()),
        ("SSL", WRITTEN_KEY, None, ()),
        ("SSL", {**WRITTEN_KEY, "key_pem_wo": UNKNOWN}, None, ()),
        (None, NO_TLS, "Unexpected tls", TLS),
        ("SASL_PLAINTEXT", KEY, "Unexpected tls", TLS),
        (UNKNOWN, KEY, None, ()),
        ("SSL", {**NO_TLS, "certificate_pem": "c"}, None, ()),
        ("SSL", {**KEY, "certificate_pem": None}, "Missing certificate", TLS),
        ("SSL", {**KEY, "key_pem_wo": "hidden"}, "Two values for key_pem", (*TLS, "key_pem_wo")),
        ("SSL", {**WRITTEN_KEY, "key_pem_wo_version": None}, "Missing key_pem_wo_version", (*TLS, "key_pem_wo")),
        ("SSL", {**KEY, "key_pem_wo_version": 1}, "Unexpected key_pem_wo_version", (*TLS, "key_pem_wo_version")),
    ],
)
def test_rules_of_tls(protocol: Any, tls: Any, summary: str | None, path: tuple[str, ...]) -> None:
    diagnostics = Diagnostics()
    sasl = PASSWORD if isinstance(protocol, str) and protocol.startswith("SASL_") else None
    security_rules.validate({"remote_cluster": remote(protocol, sasl, tls)}, diagnostics)
    assert [(item.summary, item.path) for item in diagnostics] == ([(summary, path)] if summary else [])
    assert "hidden" not in str(diagnostics)


NO_OAUTH = {**BEARER, "oauth": {**OAUTH, "client_secret": None}}
NO_KEY = {**KEY, "key_pem": None}


@pytest.mark.parametrize(
    ("sasl", "tls", "missing"),
    [
        (None, None, []),
        (UNKNOWN, UNKNOWN, []),
        (PASSWORD, KEY, []),
        (WRITTEN, WRITTEN_KEY, []),
        ({**SCRAM, "password": UNKNOWN}, {**NO_KEY, "key_pem": UNKNOWN}, []),
        ({**SCRAM, "mechanism": UNKNOWN}, NO_TLS, []),
        ({**BEARER, "oauth": WRITTEN_OAUTH}, None, []),
        (SCRAM, NO_KEY, [("Missing password", SASL), ("Missing key_pem", TLS)]),
        (NO_OAUTH, None, [("Missing client_secret", (*SASL, "oauth"))]),
    ],
)
def test_secrets_are_required_only_when_the_engine_does_not_have_them(sasl: Any, tls: Any, missing: Any) -> None:
    config = {"remote_cluster": remote("SASL_SSL", sasl, tls)}
    diagnostics = Diagnostics()
    security_rules.require_secrets(config, ["remote_cluster.bootstrap_servers"], diagnostics)
    assert list(diagnostics) == []
    security_rules.require_secrets(config, ["remote_cluster.sasl", "remote_cluster.tls"], diagnostics)
    assert [(item.summary, item.path) for item in diagnostics] == missing


IMPORTED = remote("SASL_SSL", SCRAM, NO_KEY)


@pytest.mark.parametrize(
    ("before", "after", "fields"),
    [
        (IMPORTED, IMPORTED, []),
        (remote("SASL_SSL", PASSWORD, KEY), IMPORTED, []),
        (remote("SASL_SSL", WRITTEN, WRITTEN_KEY), IMPORTED, []),
        (remote("SASL_SSL", BEARER), remote("SASL_SSL", NO_OAUTH), []),
        (IMPORTED, {**IMPORTED, "bootstrap_servers": SetValue(["b:1"])}, ["bootstrap_servers"]),
        (IMPORTED, remote("SASL_SSL", {**SCRAM, "username": "v"}, NO_KEY), ["sasl"]),
        (IMPORTED, remote("SASL_SSL", PASSWORD, NO_KEY), ["sasl"]),
        (IMPORTED, remote("SASL_SSL", SCRAM, {**NO_KEY, "ca_pem": "b"}), ["tls"]),
        (IMPORTED, remote("SASL_SSL", SCRAM, WRITTEN_KEY), ["tls"]),
        ({}, IMPORTED, ["bootstrap_servers", "security_protocol", "sasl", "tls"]),
    ],
)
def test_engine_keeps_secrets_that_the_configuration_does_not_have(before: Any, after: Any, fields: Any) -> None:
    """An update without a secret is sent without `sasl`, so the engine decides whether it needs the secret again."""
    changed = convert.changed_fields({"remote_cluster": before}, {"remote_cluster": after})
    assert changed == [f"remote_cluster.{name}" for name in fields]


def test_unknown_remote_cluster_causes_no_error() -> None:
    diagnostics = Diagnostics()
    security_rules.validate({"remote_cluster": UNKNOWN}, diagnostics)
    assert list(diagnostics) == []


@pytest.mark.parametrize(
    ("before", "after", "warns"),
    [
        (None, "PLAIN", True),
        (None, "SCRAM-SHA-512", False),
        ("SCRAM-SHA-512", "PLAIN", True),
        ("PLAIN", "PLAIN", False),
        (None, "OAUTHBEARER", True),
        ("SCRAM-SHA-512", "AWS_MSK_IAM", True),
        (None, None, False),
    ],
)
def test_unencrypted_password_causes_one_warning(before: str | None, after: str | None, warns: bool) -> None:
    def state(mechanism: str | None) -> Object:
        sasl = mechanism and {**SCRAM, "mechanism": mechanism}
        return {"remote_cluster": remote("SASL_PLAINTEXT" if sasl else "PLAINTEXT", sasl)}

    context: PlanContext[Any] = PlanContext(None, prior=state(before) if before else None)
    security_rules.warn_of_unencrypted_secret(context, state(after))
    assert len(context.diagnostics) == warns
    assert not context.diagnostics.has_errors


def planned(protocol: str, sasl: Any = None, tls: Any = None) -> Object:
    return {
        "name": "a",
        "mode": "DESTINATION",
        "remote_cluster": remote(protocol, sasl, tls),
        "mirror_start_offset": "latest",
        "paused": False,
    }


@pytest.mark.parametrize("given", [PASSWORD, WRITTEN])
def test_the_password_reaches_the_engine_and_comes_back_from_the_plan_only(given: Object) -> None:
    state = planned("SASL_PLAINTEXT", {**given, "password_wo": None})
    config = {"remote_cluster": remote("SASL_PLAINTEXT", given)}
    message = convert.to_message(state, config)
    sasl = message.remote_cluster.sasl
    assert (sasl.mechanism, sasl.username, sasl.password) == ("SCRAM-SHA-256", "u", "hidden")
    assert message.mirror_start_offset == "latest"
    message.remote_cluster.sasl.ClearField("password")
    message.state = v1.LINK_STATE_ACTIVE
    seen = convert.from_message(message, state)
    assert seen["remote_cluster"] == {**state["remote_cluster"], "cluster_id": None}
    assert seen["mirror_start_offset"] == "latest"


@pytest.mark.parametrize("given", [OAUTH, WRITTEN_OAUTH])
def test_the_clients_secret_reaches_the_engine_and_comes_back_from_the_plan_only(given: Object) -> None:
    given = {**given, "scope": "kafka", "parameters": {"audience": "a"}, "extensions": {"logicalCluster": "l"}}
    state = planned("SASL_SSL", {**BEARER, "oauth": {**given, "client_secret_wo": None}})
    config = {"remote_cluster": remote("SASL_SSL", {**BEARER, "oauth": given})}
    message = convert.to_message(state, config)
    oauth = message.remote_cluster.sasl.oauth
    assert (oauth.token_endpoint_url, oauth.client_id, oauth.client_secret) == ("https://t/", "c", "hidden")
    assert (oauth.scope, dict(oauth.parameters), dict(oauth.extensions)) == (
        *("kafka", {"audience": "a"}),
        {"logicalCluster": "l"},
    )
    oauth.ClearField("client_secret")
    message.state = v1.LINK_STATE_ACTIVE
    assert convert.from_message(message, state)["remote_cluster"]["sasl"] == state["remote_cluster"]["sasl"]


@pytest.mark.parametrize("given", [KEY, WRITTEN_KEY])
def test_the_key_reaches_the_engine_and_comes_back_from_the_plan_only(given: Object) -> None:
    state = planned("SSL", tls={**given, "key_pem_wo": None})
    message = convert.to_message(state, {"remote_cluster": remote("SSL", tls=given)})
    tls = message.remote_cluster.tls
    assert (tls.ca_pem, tls.certificate_pem, tls.key_pem) == ("a", "c", "hidden")
    tls.ClearField("key_pem")
    message.state = v1.LINK_STATE_ACTIVE
    assert convert.from_message(message, state)["remote_cluster"] == state["remote_cluster"]


@pytest.mark.parametrize("given", [ROLE, KERBEROS])
def test_roles_keytabs_and_proxies_reach_the_engine_and_come_back(given: Object) -> None:
    state = planned("SASL_SSL", given)
    state["remote_cluster"]["proxy"] = {"url": "http://p:1", "username": "u", **NOTHING, "password": "hidden"}
    diagnostics = Diagnostics()
    security_rules.require_secrets(state, ["remote_cluster.sasl", "remote_cluster.proxy"], diagnostics)
    assert not diagnostics.has_errors
    message = convert.to_message(state, state)
    sent = message.remote_cluster
    assert (sent.sasl.keytab or None, sent.proxy.password) == (given["keytab"], "hidden")
    sent.sasl.ClearField("keytab")
    sent.proxy.ClearField("password")
    assert convert.from_message(message, state)["remote_cluster"] == state["remote_cluster"]


def test_a_link_without_sasl_has_none() -> None:
    state = planned("PLAINTEXT", None)
    message = convert.to_message(state, {"remote_cluster": remote("PLAINTEXT", None)})
    assert not message.remote_cluster.HasField("sasl")
    assert convert.from_message(message, planned("SASL_PLAINTEXT", PASSWORD))["remote_cluster"]["sasl"] is None


def test_an_import_knows_no_password() -> None:
    message = v1.Link(name="a", mode=v1.LINK_MODE_DESTINATION)
    message.remote_cluster.sasl.mechanism, message.remote_cluster.sasl.username = "SCRAM-SHA-256", "u"
    assert convert.from_message(message, {"name": "a"})["remote_cluster"]["sasl"] == SCRAM


@pytest.mark.parametrize(
    ("change", "mask"),
    [
        ({}, []),
        ({"password_wo_version": 2}, ["remote_cluster.sasl"]),
        ({"username": "v"}, ["remote_cluster.sasl"]),
        ({"password": "other", "password_wo_version": None}, ["remote_cluster.sasl"]),
    ],
)
def test_changed_fields(change: Object, mask: list[str]) -> None:
    sasl = {**WRITTEN, "password_wo": None}
    before, after = planned("SASL_PLAINTEXT", sasl), planned("SASL_PLAINTEXT", {**sasl, **change})
    assert convert.changed_fields(before, after) == mask


@pytest.mark.parametrize(
    "change", [{"key_pem_wo_version": 2}, {"certificate_pem": "d"}, {"ca_pem": None}, {"accept_any_server_name": True}]
)
def test_changed_certificates(change: Object) -> None:
    tls = {**WRITTEN_KEY, "key_pem_wo": None}
    before, after = planned("SSL", tls=tls), planned("SSL", tls={**tls, **change})
    assert convert.changed_fields(before, after) == ["remote_cluster.tls"]


def test_a_link_can_begin_to_authenticate() -> None:
    before, after = planned("PLAINTEXT", None), planned("SASL_PLAINTEXT", PASSWORD)
    assert convert.changed_fields(before, after) == ["remote_cluster.security_protocol", "remote_cluster.sasl"]


@pytest.mark.parametrize(
    "change",
    [{"bootstrap_servers": SetValue(["b:1"])}, {"security_protocol": "SASL_PLAINTEXT"}, {"tls": None}],
)
def test_secret_is_sent_with_every_connection_change(change: dict[str, Any]) -> None:
    """The engine never sends a stored secret to a new address.

    The version of a write-only password does not change.
    """
    before = {"remote_cluster": remote("SASL_SSL", WRITTEN, NO_TLS)}
    after = {"remote_cluster": {**before["remote_cluster"], **change}}
    assert set(convert.changed_fields(before, after)) == {f"remote_cluster.{name}" for name in (*change, "sasl")}
    assert convert.changed_fields(before, {**before, "config": {"a": "1"}}) == ["config"]
    without = {"remote_cluster": {**before["remote_cluster"], "sasl": None}}
    changed = {"remote_cluster": {**without["remote_cluster"], **change}}
    assert convert.changed_fields(without, changed) == [f"remote_cluster.{name}" for name in change]
