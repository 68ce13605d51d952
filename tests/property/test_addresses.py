"""Bootstrap servers as users paste them."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from clusterlink_engine.base.address import parse_address
from clusterlink_proto.link.addresses import bootstrap_addresses

_PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_PIECES = (
    *("SASL_SSL://", "ssl://", "http://", "://", "broker-1", "b.example", "10.0.0.1", "::1", "[::1]", "[fe80::1%eth0]"),
    *(":9092", ":0", ":99999", ":", "/", "/path", ",", " ", "\n", "@", "漢"),
)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("broker:9092", ["broker:9092"]),
        ("SASL_SSL://pkc-1.eu.example:9092", ["pkc-1.eu.example:9092"]),
        ("sasl_ssl://broker:9092/", ["broker:9092"]),
        (" a:9092, b:9093 ,", ["a:9092", "b:9093"]),
        ("SASL_SSL://a:9092,SASL_SSL://b:9092", ["a:9092", "b:9092"]),
        ("[2001:db8::1]:9092", ["[2001:db8::1]:9092"]),
        ("SASL_SSL://[::1]:9092", ["[::1]:9092"]),
    ],
)
def test_what_users_paste_is_understood(text: str, expected: list[str]) -> None:
    assert list(bootstrap_addresses([text], "SASL_SSL")) == expected


@pytest.mark.parametrize(
    ("text", "correction"),
    [
        ("SSL://broker:9092", 'set the security protocol to SSL, or write "broker:9092"'),
        ("http://broker:9092/", 'write "broker:9092"'),
        ("broker", 'add the port, such as "broker:9092"'),
        ("2001:db8::1:9092", r"IPv6 address in brackets, such as "),
        ("broker:0", "a port from 1 to 65535"),
        ("user@broker:9092", "is not of the form host:port"),
        ("broker:9092/path", "is not of the form host:port"),
        (" , ", "The list of addresses is empty"),
    ],
)
def test_what_cannot_be_meant_is_refused_with_the_correction(text: str, correction: str) -> None:
    with pytest.raises(ValueError, match=correction):
        bootstrap_addresses([text], "SASL_SSL")


@given(
    texts=st.lists(st.lists(st.sampled_from(_PIECES), max_size=5).map("".join) | st.text(max_size=20), max_size=3),
    protocol=st.sampled_from(("", *_PROTOCOLS)),
)
@example(texts=["SASL_SSL://broker:9092"], protocol="SASL_SSL")
def test_accepted_addresses_can_be_split_and_are_accepted_again(texts: list[str], protocol: str) -> None:
    try:
        found = bootstrap_addresses(texts, protocol)
    except ValueError:
        return
    assert all(host and 0 < port < 65536 for host, port in map(parse_address, found))
    assert bootstrap_addresses(found, protocol) == found
