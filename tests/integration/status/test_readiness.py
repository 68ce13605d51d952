"""`link readiness` compares real clusters, and responds while the source is down."""

import subprocess
import time

import pytest
from confluent_kafka.admin import ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from clusterlink_engine.checks.facts.status import Sides
from clusterlink_engine.checks.selection import GATHERED, RULES
from clusterlink_proto import v1
from tests.support import cutover, groups, kafka_scripts, rights, topics
from tests.support.certificates import Authority
from tests.support.cutover import RECORDS, as_json, linked
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


_LATEST = ("--config", "mirror.start.offset.spec=latest")


def _findings(engine):
    found = engine.links.GetLinkReadiness(v1.GetLinkReadinessRequest(link="link"), timeout=30)
    return {finding.code: finding for finding in found.findings}


def _wait_for(engine, **wanted):
    """Wait until findings have some statuses, and return all findings."""
    found = {}

    def has_them():
        found.clear()
        found.update(_findings(engine))
        statuses = {code: v1.ReadinessStatus.Name(one.status) for code, one in found.items()}
        assert all(statuses.get(code) == f"READINESS_STATUS_{status}" for code, status in wanted.items()), found
        return True

    wait_until(has_them, f"the findings {wanted}")
    return found


def test_groups_lag_and_pauses_decide_the_exit_code(source_cluster, start_engine, topic_name):
    source, stray = source_cluster.bootstrap_servers, f"stray-{topic_name}"
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
    groups.commit(source, topic_name, topic_name, {0: 4})
    groups.commit(source, stray, topic_name, {0: 1})
    wait_until(lambda: f"{topic_name} 0" in _findings(engine)["GROUP_OFFSETS"].text, "the idle group")
    engine.pause(topic_name)  # The group may work meanwhile.
    assert f"{topic_name} {RECORDS - 4}" in _findings(engine)["GROUP_OFFSETS"].text
    engine.resume(topic_name)
    groups.commit(source, topic_name, topic_name, {0: 5})
    wait_until(lambda: f"{topic_name} {RECORDS - 5}" in _findings(engine)["GROUP_OFFSETS"].text, "the working group")
    found = _wait_for(engine, UNSYNCED_GROUPS="WARNING", LAG="READY", FAILBACK="WARNING", REPLICAS="READY")
    assert list(found["UNSYNCED_GROUPS"].names) == [stray]
    assert "is ready for a failover, with warnings" in engine.run("link", "readiness", "link").stdout
    assert stray in engine.run("mirror", "failover", topic_name, "--dry-run").stderr
    engine.pause(topic_name)
    paused = as_json(engine, "link", "readiness", "link", code=1)
    assert (paused["status"], paused["findings"][0]["code"]) == ("NOT_READY", "PAUSED_TOPICS")
    assert paused["findings"][0]["command"] == f"clusterlink mirror resume {topic_name}"
    assert "NOT_READY (ignored)" in engine.run("link", "readiness", "link", "--ignore", "PAUSED_TOPICS").stdout
    assert "is unknown; use some of" in engine.run("link", "readiness", "link", "--ignore", "X", code=2).stderr
    engine.run("link", "readiness", "missing", code=2)
    assert not cutover.logged_errors(engine)


def test_what_applications_need_at_the_source_is_named(source_cluster, destination_cluster, start_engine, topic_name):
    source, engine = source_cluster.bootstrap_servers, start_engine()
    orders, payments, outside = (f"{topic_name}-{suffix}" for suffix in ("shop-orders", "shop-payments", "outside"))
    topics.create(destination_cluster.bootstrap_servers, payments)
    for name in (orders, payments, outside):
        topics.create(source, name)
        cutover.add_records(source_cluster, name, 100)
    first, end = topics.log_ends(source, orders)[0] - 100, topics.log_ends(source, orders)[0]
    groups.commit(source, topic_name, orders, {0: first + 10})
    groups.commit(source, topic_name, outside, {0: 0})
    selection = ("--include-topics", f"{topic_name}-shop-.*", "--include-groups", topic_name)
    engine.run("link", "create", "link", "--source-bootstrap-server", source, *selection, *_LATEST)
    assert f'Write "{topic_name}-shop-*"' in _wait_for(engine, EMPTY_FILTERS="WARNING")["EMPTY_FILTERS"].text

    engine.run("link", "update", "link", "--include-topics", f"{topic_name}-shop-*")
    found = _wait_for(
        engine, LAG="READY", GROUP_OFFSETS="NOT_READY", TOPICS_STAY_BEHIND="NOT_READY", UNMIRRORED_INPUTS="WARNING"
    )
    assert f"would skip records: {topic_name} 90." in found["GROUP_OFFSETS"].text
    assert (found["TOPICS_STAY_BEHIND"].names, found["UNMIRRORED_INPUTS"].names) == ([payments], [outside])
    assert f"which prevents a mirror: {payments}." in found["TOPICS_STAY_BEHIND"].text
    assert "may skip" in engine.run("link", "group", "list", "link").stdout
    engine.run("link", "readiness", "link", code=1)
    for verb in ("failover", "promote"):
        preview = engine.run("mirror", verb, "--link", "link", "--all", "--dry-run").stderr
        assert all(found[code].text in preview for code in ("GROUP_OFFSETS", "TOPICS_STAY_BEHIND")), preview

    # Records that the source has deleted, too, are not the fault of a failover.
    topics.delete_records(source, orders, {0: end})
    engine.run("link", "update", "link", "--exclude-topics", payments)
    assert "TOPICS_STAY_BEHIND" not in _wait_for(engine, GROUP_OFFSETS="READY")
    engine.run("link", "readiness", "link")
    assert not cutover.logged_errors(engine)


def test_previews_say_what_readiness_says(secured_clusters, start_engine, topic_name, tmp_path):
    """The scene has a finding for each kind of facts, so a command that does not gather one differs."""
    source, destination = secured_clusters
    issued = Authority("authority").issue("console", "127.0.0.1", days=3)
    (certificate := tmp_path / "console.crt").write_text(issued.certificate)
    (key := tmp_path / "console.key").write_text(issued.key)
    settings = {"http": {"tls": {"certificate_file": str(certificate), "key_file": str(key)}}}
    engine, here = start_engine(destination.bootstrap_servers, settings=settings), source.bootstrap_servers
    orders, outside = f"{topic_name}-orders", f"{topic_name}-outside"
    linked(source, engine, topic_name, [orders], mode=v1.LINK_MODE_BIDIRECTIONAL)
    topics.create(here, outside)
    topics.create(destination.bootstrap_servers, outside)  # It prevents a mirror.
    engine.run("link", "update", "link", "--include-topics", outside)
    for group, topic in ((topic_name, orders), (topic_name, outside), (f"stray-{topic_name}", orders)):
        groups.commit(here, group, topic, {0: 4})
    rights.create(here, rights.acl(orders, "User:app"))
    rules = [rule for rule in RULES if rule.kind in GATHERED["link readiness"]]
    kinds = {code: {other.kind for other in rules if code in other.codes} for rule in rules for code in rule.codes}

    def verdicts(findings):
        return {(finding.code, finding.status, *finding.names) for finding in findings}

    def agree():
        readiness = verdicts(_findings(engine).values())
        assert {kind for code, *_ in readiness if len(kinds[code]) == 1 for kind in kinds[code]} == {
            rule.kind for rule in rules
        } - {Sides}  # Its only finding needs a link within one cluster.
        for verb in ("failover", "promote", "reverse-and-start"):
            action = f"MIRROR_TOPIC_ACTION_{verb.upper().replace('-', '_')}"
            request = v1.ChangeMirrorTopicsRequest(action=action, link="link", all=True, validate_only=True)
            preview = verdicts(engine.mirror_topics.ChangeMirrorTopics(request, timeout=30).readiness)
            assert preview == {each for each in readiness if kinds[each[0]] <= {*GATHERED[f"mirror {verb}"]}}, verb
        return True

    _wait_for(engine, UNSYNCED_GROUPS="WARNING", TOPICS_STAY_BEHIND="NOT_READY", ACLS="NOT_READY")
    wait_until(agree, "the previews to agree")


@pytest.mark.nightly
def test_a_mirror_on_another_link_counts_while_it_works(source_cluster, start_engine, topic_name):
    engine, other = linked(source_cluster, start_engine(), topic_name, [f"{topic_name}-own"]), f"{topic_name}-other"
    topics.create(source_cluster.bootstrap_servers, other)
    engine.create_link("other", source_cluster.bootstrap_servers)
    engine.create_mirror("other", other)
    engine.run("link", "update", "link", "--include-topics", f"{topic_name}-*")
    assert "TOPICS_STAY_BEHIND" not in _wait_for(engine, LAG="READY")
    engine.pause(other)
    assert _wait_for(engine, TOPICS_STAY_BEHIND="NOT_READY")["TOPICS_STAY_BEHIND"].names == [other]
    engine.failover(f"{topic_name}-own")
    _wait_for(engine, STOPPED_TOPICS="NOT_READY")


def test_the_end_of_a_chain_does_not_claim_to_be_ready(source_cluster, destination_cluster, start_engine, topic_name):
    """The last cluster is the first one again, which a prefix allows."""
    linked(source_cluster, start_engine(), topic_name, [topic_name])
    engine = start_engine(source_cluster.bootstrap_servers)
    middle = destination_cluster.bootstrap_servers
    engine.run("link", "create", "link", "--source-bootstrap-server", middle, "--config", "cluster.link.prefix=end.")
    engine.run("mirror", "create", f"end.{topic_name}", "--link", "link", "--source-topic", topic_name)
    wait_until(lambda: engine.state(f"end.{topic_name}") == "ACTIVE", "the end of the seeding")
    found = _wait_for(engine, LAG="READY", CHAINED_TOPICS="UNKNOWN")
    assert found["CHAINED_TOPICS"].names == [f"end.{topic_name}"]
    engine.run("link", "readiness", "link", code=2)
    engine.run("link", "readiness", "link", "--ignore", "CHAINED_TOPICS")
    assert "is itself a mirror" in engine.run("mirror", "failover", "--link", "link", "--all", "--dry-run").stderr
    # The middle cluster's topic is a copy of one that is here, so the filter need not mirror it.
    engine.run("mirror", "delete", f"end.{topic_name}", "--yes")
    engine.run("link", "update", "link", "--include-topics", topic_name)
    assert "TOPICS_STAY_BEHIND" not in _wait_for(engine, MIRROR_TOPICS="NOT_READY")


@pytest.mark.nightly
def test_a_source_that_hangs_delays_neither_the_response_nor_a_failover(source_cluster, start_engine, topic_name):
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name], mode=v1.LINK_MODE_BIDIRECTIONAL)
    groups.commit(source_cluster.bootstrap_servers, f"stray-{topic_name}", topic_name, {0: 1})
    _wait_for(engine, UNSYNCED_GROUPS="WARNING", FAILBACK="READY")
    time.sleep(2.5)  # The next call reads the clusters again.
    (broker,) = source_cluster.nodes
    broker.suspend()
    try:
        request = v1.ChangeMirrorTopicsRequest(
            action=v1.MIRROR_TOPIC_ACTION_FAILOVER, names=[topic_name], validate_only=True
        )
        began = time.monotonic()
        preview = engine.mirror_topics.ChangeMirrorTopics(request, timeout=30)
        previewed = time.monotonic()
        found = _findings(engine)
        assert previewed - began < 3  # One second of it is the last look at the log ends.
        assert time.monotonic() - previewed < 6
        assert {one.code for one in preview.readiness} >= {"LAG", "UNSYNCED_GROUPS", "USERS"}
        assert list(found["UNSYNCED_GROUPS"].names) == [f"stray-{topic_name}"]
        assert "This is as of" in found["UNSYNCED_GROUPS"].text
        assert found["UNSYNCED_GROUPS"].age_ms > 2000
        assert "The limit is 3 s." in engine.run("link", "readiness", "link", "--max-lag", "3s", code=1).stdout
        engine.kill()
        engine.start()
        _wait_for(engine, LAG="UNKNOWN", UNSYNCED_GROUPS="UNKNOWN", USERS="UNKNOWN", REPLICAS="UNKNOWN")
        engine.run("link", "readiness", "link", code=2)
    finally:
        broker.resume()
    _wait_for(engine, LAG="READY", USERS="READY")


def _add_user(cluster, name):
    client = topics.admin(cluster.bootstrap_servers)
    user = UserScramCredentialUpsertion(name, ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), b"secret")
    client.alter_user_scram_credentials([user])[name].result(30)


@pytest.mark.nightly
def test_users_acls_and_quotas_that_are_missing_here(secured_clusters, start_engine, topic_name, tmp_path):
    source, local = secured_clusters
    user = f"app-{topic_name[-8:]}"
    kafka_scripts.install(tmp_path)

    def provide(cluster):
        _add_user(cluster, user)
        rights.create(cluster.bootstrap_servers, rights.acl(topic_name, f"User:{user}"))
        quota = ["--alter", "--user", user, "--add-config", "producer_byte_rate=1000"]
        command = [tmp_path / "kafka-configs.sh", "--bootstrap-server", cluster.bootstrap_servers, *quota]
        subprocess.run(command, check=True, capture_output=True, timeout=120)

    provide(source)
    engine = linked(source, start_engine(local.bootstrap_servers), topic_name, [topic_name])
    found = _wait_for(engine, USERS="NOT_READY", ACLS="NOT_READY", QUOTAS="WARNING")
    assert f"{user} (SCRAM-SHA-512)" in found["USERS"].names
    assert f"ALLOW READ for User:{user} from * on TOPIC LITERAL {topic_name}" in found["ACLS"].names
    assert f"producer_byte_rate of user={user}" in found["QUOTAS"].names
    engine.run("link", "readiness", "link", code=1)
    provide(local)
    _wait_for(engine, USERS="READY", ACLS="READY", QUOTAS="READY")


@pytest.mark.nightly
def test_a_missing_permission_is_named(secured_clusters, start_engine, topic_name):
    source, local = secured_clusters
    topics.create(source.bootstrap_servers, topic_name)
    rights.grant(source.bootstrap_servers, "alice", rights.remote(topic_name))
    engine = start_engine(local.bootstrap_servers)
    remote = v1.RemoteCluster(bootstrap_servers=[source.sasl_bootstrap_servers], security_protocol="SASL_PLAINTEXT")
    remote.sasl.mechanism, remote.sasl.username, remote.sasl.password = "SCRAM-SHA-256", "alice", "s"
    link = v1.Link(name="link", remote_cluster=remote, mode=v1.LINK_MODE_BIDIRECTIONAL)
    link.consumer_offset_sync.enable = False
    engine.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=30)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source)
    unknown = dict.fromkeys(("USERS", "ACLS", "QUOTAS", "UNSYNCED_GROUPS"), "UNKNOWN")
    found = _wait_for(engine, LAG="READY", FAILBACK="WARNING", **unknown)
    assert all("lacks the permission DESCRIBE" in found[code].text for code in unknown), found
    assert "SOURCE" not in found  # A refusal must not break the connection that the link uses.
    assert "ALTER on the cluster" in found["FAILBACK"].names
    engine.run("link", "readiness", "link", code=2)
    engine.run("link", "readiness", "link", "--ignore", ",".join(unknown))
