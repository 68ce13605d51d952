"""Clusters on which ACLs behave differently: open by default, with IAM, and with Strimzi's User Operator."""

import asyncio
import ssl
import time
from contextlib import suppress

import pytest

from clusterlink_engine.wire.protocol.api_names import API_NAMES
from clusterlink_proto import v1
from tests.profiles.profile import RESTART_RISK, Profile
from tests.profiles.proxy import ProfileProxy, limited
from tests.profiles.scenario import LINK, Scenario
from tests.support import rights, ways
from tests.support.clusters import DESTINATION
from tests.support.cutover import add_records
from tests.support.schemas import Codec
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly

_OPEN = Profile(
    "Amazon MSK, default ACLs",
    "`allow.everyone.if.no.acl.found=true`, and the engine is not a super user",
    broker_settings={"allow.everyone.if.no.acl.found": "true"},
)
_IAM = Profile("Amazon MSK with IAM", "ACLs are stored, and have no effect on clients that log in with IAM")
_OLD_IAM = _IAM.without_markers("No WriteTxnMarkers before Kafka 3.8.")
_STRIMZI = Profile("Strimzi's User Operator", "ACLs of unknown principals are deleted again and again")

_SETTINGS = {"log.flush.start.offset.checkpoint.interval.ms": 1000}


def _mirror_with_acls(scenario):
    scenario.create_sources()
    scenario.create_link()
    scenario.mirror()
    topic = scenario.topic("plain")
    sync = v1.AclSync(enable=True, interval_ms=1000, filters=[v1.AclFilter(resource_name=topic)])
    request = v1.UpdateLinkRequest(link=v1.Link(name=LINK, acl_sync=sync), update_mask={"paths": ["acl_sync"]})
    scenario.engine.links.UpdateLink(request, timeout=60)
    acl = rights.acl(topic, "User:app")
    rights.create(scenario.source.bootstrap_servers, acl)
    return topic, acl


def _reasons(engine):
    return " ".join(f"{problem.state} {problem.reason}" for problem in engine.status().problems)


def test_acl_sync_never_locks_the_engine_out(secured_clusters, start_cluster, start_engine, topic_name, tried_profile):
    source, cluster = (
        secured_clusters[0],
        start_cluster(users={"alice": "s"}, settings={**_SETTINGS, **_OPEN.broker_settings}, past=DESTINATION),
    )
    login = {
        "security_protocol": "SASL_PLAINTEXT",
        "sasl": {"mechanism": "PLAIN", "username": "alice", "password": "s"},
    }
    engine = start_engine(cluster.sasl_bootstrap_servers, settings={"local_cluster": login})
    scenario, there = Scenario(source, cluster, engine, topic_name), cluster.bootstrap_servers
    topic, acl = _mirror_with_acls(scenario)
    assert "closes one for the others" in scenario.check()["effect of ACLs"].detail
    wait_until(lambda: "WOULD_LOCK_OUT" in _reasons(engine), "the refusal")
    assert f"--operation All --topic {topic} " in _reasons(engine)
    assert not rights.present(there, topic)
    add_records(source, topic, 10)
    scenario.compare()

    own = rights.acl(topic, "User:alice", rights.AclOperation.ALL)
    rights.create(there, own)
    rights.wait_for(there, topic, own, acl)
    scenario.finish()
    tried_profile(_OPEN, "The profile passes. The first ACL of a resource waits until the engine's user has one.")


class _Iam(ProfileProxy):
    """Ends TLS and accepts any token. The broker sees a super user, on whom ACLs have no effect either."""

    context = None

    async def _serve(self):
        self._stop, connections = asyncio.Event(), set()

        async def serve(reader, writer):
            connections.add(asyncio.current_task())
            try:
                with suppress(asyncio.CancelledError):
                    await self._connect(reader, writer)
            finally:
                writer.transport.abort()

        async with await asyncio.start_server(serve, "127.0.0.1", self.port, ssl=self.context, limit=1 << 26):
            self._ready.set()
            await self._stop.wait()
        for task in connections:
            task.cancel()
        await asyncio.gather(*connections)
        await asyncio.sleep(0.1)  # Transports close their sockets later.

    async def respond(self, name, version, request, forward):
        if name not in (API_NAMES[17], API_NAMES[36]):
            return await super().respond(name, version, request, forward)
        codec = Codec(f"{name}Response", version)
        response = {**codec.respond({}, 0), "Mechanisms": [b"OAUTHBEARER"]}
        return request[4:8] + b"\0" * codec.is_flexible + codec.encode(response)


@pytest.mark.parametrize("profile", [_IAM, _OLD_IAM], ids=["markers", "no-markers"])
def test_with_iam_the_reports_are_true(
    secured_clusters, start_cluster, start_engine, topic_name, tried_profile, tmp_path, monkeypatch, profile
):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    issued, file = ways.AUTHORITY.issue("broker", "127.0.0.1"), tmp_path / "broker.pem"
    file.write_text(issued.certificate + issued.key)
    monkeypatch.setattr(_Iam, "context", ssl.create_default_context(ssl.Purpose.CLIENT_AUTH))
    _Iam.context.load_cert_chain(file)
    cluster = start_cluster(nodes=profile.nodes, users={"alice": "s"}, settings=_SETTINGS, past=DESTINATION)
    sasl = {"mechanism": "AWS_MSK_IAM", "aws_region": "eu-central-1", "username": "AKIAEXAMPLE", "password": "secret"}
    with limited(cluster, profile, _Iam) as servers:
        engine = start_engine(servers, settings=ways.Way("", "SASL_SSL", ways.TRUSTED, sasl).settings())
        scenario = Scenario(secured_clusters[0], cluster, engine, topic_name)
        topic, acl = _mirror_with_acls(scenario)
        rights.wait_for(cluster.bootstrap_servers, topic, acl)
        assert (
            engine.links.GetLink(v1.GetLinkRequest(name=LINK), timeout=30).write_guard == v1.WRITE_GUARD_DETECTION_ONLY
        )
        rows = scenario.check()
        assert "deny kafka-cluster:WriteData" in rows["super user"].detail
        assert "no effect" in rows["effect of ACLs"].detail
        scenario.finish()
        engine.kill()
    if profile is _OLD_IAM:
        result = "The profile passes, also with markers. Foreign writes are detected, not prevented."
        tried_profile(profile, f"{result} Without markers: {RESTART_RISK}")


def test_acls_that_keep_vanishing_are_reported(
    secured_clusters, start_cluster, start_engine, topic_name, tried_profile
):
    cluster = start_cluster(users={"alice": "s"}, settings=_SETTINGS, past=DESTINATION)
    engine, there = start_engine(cluster.bootstrap_servers), cluster.bootstrap_servers
    scenario = Scenario(secured_clusters[0], cluster, engine, topic_name)
    topic, _ = _mirror_with_acls(scenario)
    for _ in range(3):
        wait_until(lambda: len(rights.present(there, topic)) == 2, "the copied ACL and that of the guard")
        time.sleep(6)  # The guard looks every five seconds, and the real operator every two minutes.
        for acl in rights.present(there, topic_name):
            rights.delete(there, acl)
    wait_until(lambda: _reasons(engine).count("STRIMZI_IGNORED_USERS_PATTERN") == 2, "both reports")
    scenario.finish()
    tried_profile(_STRIMZI, "The profile passes. `status` names the setting of the operator.")
