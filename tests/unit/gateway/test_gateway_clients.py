"""What a gateway reports of its clients, and what it reads of their logins."""

import json
from base64 import urlsafe_b64encode

import pytest
from hypothesis import given
from hypothesis import strategies as st
from kafka.protocol.sasl import SaslAuthenticateRequest

from clusterlink_engine.gateway.clients import Client, ClientMemory, described
from clusterlink_engine.gateway.login_user import user_of
from clusterlink_engine.gateway.rules.logins import bare_token
from clusterlink_engine.gateway.rules.requests import APIS
from clusterlink_engine.model.gateway_reports import VERSIONS_PER_KEY
from tests.support.gateway import Talk, route_with


def _client(*requests, name="app", user="billing", topics=()):
    client = Client("10.0.0.1")
    client.client_id, client.mechanism, client.user = name, "PLAIN", user
    client.request_versions.update(requests)
    client.read_topics.update(topics)
    return client


def _versions(clients, memory=None):
    return {found.user: list(found.request_versions) for found in described(clients, "g", memory)[0]}


def test_a_connection_without_names_counts_only_for_an_accepted_client_of_the_same_login():
    clients = [_client(104, topics="t"), _client(801), _client(900, user="stranger"), _client(200, name="other")]
    assert _versions(clients) == {"billing": [104, 801]}


def test_logins_that_cannot_be_told_apart_do_not_count_for_each_other():
    memory, stranger = ClientMemory(), _client(801, user="")
    memory.keep_requests(stranger)
    assert _versions([_client(104, user="", topics="t"), stranger], memory) == {"": [104]}


@pytest.mark.parametrize("end", ["time", "upgrade", "stop"])
def test_the_requests_of_a_closed_connection_count_until(end):
    now = [0.0]
    memory, reader = ClientMemory(lambda: now[0]), _client(104, topics="t")
    memory.keep_requests(_client(1900, 6801))
    assert _versions([], memory) == {}
    now[0] = 500.0
    assert _versions([reader], memory) == {"billing": [104, 1900]}
    if end == "time":
        now[0] = 601.0
    elif end == "upgrade":
        memory.keep_requests(_client(1905))
    described([] if end == "stop" else [reader], "g", memory)
    assert 1900 not in _versions([reader], memory)["billing"]


def test_strangers_fill_neither_the_memory_nor_displace_an_accepted_client():
    memory, reader = ClientMemory(), _client(104, topics="t")
    memory.keep_requests(_client(1900))
    described([reader], "g", memory)
    for number in range(3000):
        memory.keep_requests(_client(300, name=str(number)))
    assert len(memory.closed) == 1001
    assert _versions([reader], memory) == {"billing": [104, 1900]}


@pytest.mark.parametrize(
    "change",
    [
        lambda client: client.written_topics.add("t"),
        lambda client: client.uses_group("g", "second"),
        lambda client: client.request_versions.add(801),
        lambda client: setattr(client, "uses_acks_zero", True),
        lambda client: setattr(client, "software", "kgo 1"),
    ],
)
def test_an_entry_is_made_again_only_after_a_change(change):
    memory, client = ClientMemory(), _client(104, topics="t")
    client.uses_group("g", "first")
    (first,), _ = described([client], "g", memory)
    assert described([client], "g", memory)[0][0] is first
    change(client)
    assert described([client], "g", memory) == described([client], "g") != ([first], False)


@pytest.mark.parametrize(("others", "listed"), [(10, 10), (2500, 1999)])
def test_a_list_that_overflows_names_the_largest_client_and_keeps_the_others(others, listed):
    large = _client(name="a-large", topics=[f"{number:0300}" for number in range(1100)])
    found, has_more = described([large, *(_client(name=str(number), topics="t") for number in range(others))], "g")
    assert has_more
    assert [(one.client_id, one.unlisted_names) for one in found if not one.read_topics] == [("a-large", 1100)]
    assert len(found) == listed + 1


def test_connections_with_more_names_together_than_the_api_accepts_are_reported_without_them():
    same = [_client(topics=[f"{part}{number}" for number in range(6000)]) for part in "ab"]
    found, has_more = described([*same, _client(name="other", topics="t")], "g")
    assert has_more
    assert [(client.client_id, client.unlisted_names) for client in found] == [("app", 12_000), ("other", 0)]


def test_the_versions_that_a_gateway_passes_can_be_reported_and_compared():
    assert max(api.highest for api in APIS.values()) < VERSIONS_PER_KEY
    assert APIS[0].lowest >= 3, "Kafka 4 lists the lower versions of Produce, but refuses them"


def _bearer(claims):
    return b"n,,\x01auth=Bearer e30." + urlsafe_b64encode(json.dumps(claims).encode()).rstrip(b"=") + b".secret\x01\x01"


@pytest.mark.parametrize(
    ("mechanism", "token", "user"),
    [
        ("PLAIN", b"\0app\0secret", "app"),
        ("PLAIN", b"app\0app\0secret", "app"),
        ("PLAIN", b"app\0secret", ""),
        ("PLAIN", b"app\0secret\0\0", ""),
        ("PLAIN", b"\0\xff\0secret", ""),
        ("PLAIN", b"\0" + b"a" * 301 + b"\0secret", ""),
        ("SCRAM-SHA-256", b"n,,n=app,r=nonce", "app"),
        ("SCRAM-SHA-512", b"n,a=x,n=a=2Cb=3D2C,r=nonce", "a,b=2C"),
        ("SCRAM-SHA-512", b"n,,n=token-id,r=nonce,tokenauth=true", ""),
        ("SCRAM-SHA-512", b"c=biws,r=nonce,p=secret", ""),
        ("OAUTHBEARER", _bearer({"sub": "app"}), "app"),
        ("OAUTHBEARER", _bearer({"sub": 5}), ""),
        ("OAUTHBEARER", _bearer({"sub": "\ud800"}), ""),
        ("OAUTHBEARER", _bearer(["sub"]), ""),
        ("OAUTHBEARER", b"n,,\x01auth=Bearer secret\x01\x01", ""),
        ("GSSAPI", b"\0app\0secret", ""),
    ],
)
def test_only_the_user_is_read_from_a_token(mechanism, token, user):
    assert user_of(mechanism, token) == user


@pytest.mark.parametrize(("first", "user"), [(b"\0app\0secret", "app"), (b"unreadable", "")])
def test_a_client_cannot_name_another_user_after_its_login(first, user):
    client = _client(user="")
    for token in (first, b"\0other\0wrong"):
        assert Talk(route_with(), SaslAuthenticateRequest(auth_bytes=token), 2, client).sent.auth_bytes == token
    assert client.user == user


def test_the_user_of_a_bare_token_is_read():
    client = _client(user="")
    next(bare_token(bytearray(b"\0\0\0\x0b\0app\0secret"), client))
    assert client.user == "app"


@given(
    st.sampled_from(["PLAIN", "SCRAM-SHA-256", "OAUTHBEARER"]),
    st.lists(st.sampled_from([b"\0", b"\x01", b",", b".", b"n=", b"auth=", b"W1tb"]) | st.binary(max_size=4)),
)
def test_no_token_raises_an_error_that_could_quote_it(mechanism, parts):
    assert len(user_of(mechanism, b"".join(parts))) <= 300
