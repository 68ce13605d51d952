"""Where the two ends of an inbound link may connect."""

import pytest

from clusterlink_engine.inbound.connector import is_allowed
from clusterlink_engine.model.links import RemoteCluster
from clusterlink_engine.security import proxy, tunnels


@pytest.mark.parametrize(
    ("pattern", "host", "expected"),
    [
        ("broker-*.internal", "Broker-1.internal", True),
        ("broker-*.internal", "broker-1.example.internal", False),
        ("10.0.*.*", "10.0.3.17", True),
        ("10.0.*.*", "10.0.example.com", False),
    ],
)
def test_a_pattern_allows_no_other_domain(pattern, host, expected):
    assert is_allowed([(pattern, 9092)], host, 9092) is expected
    assert not is_allowed([(pattern, 9092)], host, 22)


def test_a_process_without_a_listener_does_not_dial_the_source_itself(monkeypatch):
    monkeypatch.setattr(proxy, "_hub", {})
    proxy.use_no_hub()
    remote = RemoteCluster(bootstrap_servers=("broker-1.internal:9092",), connector_token_sha256="a" * 64)
    with pytest.raises(tunnels.TunnelError, match=r"set api\.connector_listen"):
        tunnels.connect_now(remote.security.proxy, "broker-1.internal", 9092, 1)
