"""A drift check fails for each problem of a link that does not end by itself, and for no other."""

import pytest
from confluent_kafka.admin import AclOperation, ResourcePatternType, ResourceType

from clusterlink_engine.checks.advice import KINDS
from clusterlink_engine.checks.finding import Finding, Severity
from tests.acceptance.repository import LINK, MIRROR, OPERATORS, PROGRAMS, repository  # noqa: F401 - a fixture
from tests.support import rights, topics
from tests.support.cutover import add_records, as_json
from tests.support.waiting import wait_until

# ruff: noqa: F811 - fixtures


STRICT, ATTENTION = "problems_are_drift = true\n", "Link link needs attention"


def _filters(prefix, *excluded):
    filters = [f'{{ name = "{prefix}", pattern_type = "PREFIXED", filter_type = "INCLUDE" }}']
    filters += [f'{{ name = "{name}", pattern_type = "LITERAL", filter_type = "EXCLUDE" }}' for name in excluded]
    return f"""
        auto_create_mirror_topics = {{ enable = true, filters = [{", ".join(filters)}] }}
        config = {{ "metadata.max.age.ms" = "1000" }}"""


def _wait_for_drift(repo, *words, deadline=60):
    def warnings():
        return [text for text in repo.warnings(ATTENTION) if any(word in text for word in words)]

    assert len(wait_until(warnings, f"a warning with {words}", deadline=deadline)) == 1
    assert repo.plan().code == 2


def test_a_new_code_needs_a_user():
    assert not Finding("SOMETHING_NEW", Severity.WARNING, "").ends_by_itself
    passing = {code for code in KINDS if Finding(code, Severity.ERROR, "").ends_by_itself}
    assert "SOURCE_DOWN" in passing
    assert passing.isdisjoint({"LINK_FAILED", "LOGIN_REFUSED", "PERMISSION_MISSING", "STALLED", "NO_SECOND_COPY"})


@pytest.mark.parametrize("tool", PROGRAMS)
def test_a_selected_topic_that_cannot_be_mirrored(repository, destination_cluster, topic_name, tool):
    repo, other = repository(tool).create(_filters(f"{topic_name}-")), repository(tool, name=f"{topic_name}.other")
    other.create(link=None)
    topics.create(destination_cluster.bootstrap_servers, f"{topic_name}-taken")
    topics.create(repo.source.bootstrap_servers, f"{topic_name}-taken", is_empty=True)
    wait_until(lambda: repo.warnings(ATTENTION), "the warning")
    assert (repo.plan().code, len(repo.warnings(ATTENTION))) == (0, 1)

    for each, link, carrier in ((repo, _filters(f"{topic_name}-"), LINK), (other, None, MIRROR)):
        each.provider_settings = STRICT
        each.declare(link)
        _wait_for_drift(each, f"{topic_name}-taken")
        each.run("plan", "-out=saved.tfplan")
        each.run("apply", "saved.tfplan")
        assert each.plan().actions == {carrier: "update"}
    topics.delete(destination_cluster.bootstrap_servers, f"{topic_name}-taken")
    wait_until(lambda: repo.plan().code == other.plan().code == 0, "the end of the drift")


@pytest.mark.nightly
@pytest.mark.timeout(900)
@pytest.mark.parametrize("loss", ["permission", "user"])
def test_a_link_that_cannot_read_its_source(repository, start_cluster, topic_name, loss):
    source = start_cluster(users={"alice": "s"})
    rights.grant(source.bootstrap_servers, "alice", rights.remote(topic_name))
    repo = repository(source=source)
    repo.provider_settings = STRICT
    repo.remote = f"""bootstrap_servers = ["{source.sasl_bootstrap_servers}"]
        security_protocol = "SASL_PLAINTEXT"
        sasl = {{ mechanism = "SCRAM-SHA-256", username = "alice", password = "s" }}"""
    groups = (ResourceType.GROUP, "*", ResourcePatternType.LITERAL, AclOperation.DESCRIBE)
    rights.grant(source.bootstrap_servers, "alice", [groups])
    repo.create().expect_no_changes()
    if loss == "permission":
        rights.take_all_away(source.bootstrap_servers, "alice")
    else:
        rights.delete_user(source.bootstrap_servers, "alice")
    add_records(source, topic_name, 5)
    _wait_for_drift(repo, "permission", "AUTHORIZATION", "refused", "AUTHENTICATION", deadline=400)


@pytest.mark.nightly
def test_an_outage_is_no_drift_and_a_forgotten_failover_is(repository, start_cluster, topic_name):
    repo, limit = repository(source=start_cluster()), "failover.max.unprotected.ms"
    repo.provider_settings = STRICT + OPERATORS
    repo.create(_filters(topic_name))
    repo.source.nodes[0].kill()
    wait_until(lambda: repo.engine.state(topic_name) == "SOURCE_UNAVAILABLE", "the outage")
    assert (repo.plan().code, repo.warnings(ATTENTION)) == (0, [])
    repo.engine.run("failover", "link", "--yes")
    assert (repo.plan().code, repo.warnings(ATTENTION)) == (0, [])

    repo.declare(_filters(topic_name).replace('= "1000"', f'= "1000", "{limit}" = "1000"'))
    repo.apply()
    _wait_for_drift(repo, "have no second copy")
    assert 'code="NO_SECOND_COPY"' in repo.engine.metrics()
    repo.source.nodes[0].start()
    repo.engine.run("failback", "link", "--yes")
    wait_until(lambda: repo.plan().code == 0, "the end of the drift")


def test_a_resource_takes_over_an_automatic_mirror_topic_and_excluded_ones_are_named(repository, topic_name):
    repo, private = repository(), f"{topic_name}-private"
    for name in (topic_name, private):
        topics.create(repo.source.bootstrap_servers, name, is_empty=True)
        add_records(repo.source, name, 20)
    repo.declare(_filters(topic_name), None)
    repo.apply()
    for name in (topic_name, private):
        wait_until(lambda name=name: repo.engine.is_caught_up(name, repo.source), "the automatic mirror topic")
    before = repo.engine.mirror(topic_name)

    repo.declare(_filters(topic_name), "retention_ms = 60000")
    assert "could delete old records" in repo.apply(check=False).output
    assert repo.engine.mirror(topic_name).automatic

    repo.declare(_filters(topic_name), "retention_ms = -1")
    assert repo.warnings("Automatic mirror topic is taken over")
    repo.apply()
    repo.expect_no_changes()
    after = repo.engine.mirror(topic_name)
    assert (after.topic_id, after.automatic, after.retention_ms) == (before.topic_id, False, -1)

    repo.declare(_filters(topic_name, private, topic_name), "retention_ms = -1")
    (warning,) = repo.warnings("Excluded topics are still copied")
    assert f"still copied: {private}." in warning
    repo.apply()
    (problem,) = wait_until(lambda: repo.engine.status().problems, "the problem")
    assert (problem.code, problem.ends_by_itself) == ("EXCLUDED_TOPICS", False)
    repo.engine.run(*problem.reason.split("`")[1].split()[1:], "--yes")
    wait_until(lambda: not repo.engine.status().problems, "its end")
    assert [each["name"] for each in as_json(repo.engine, "mirror", "list")["mirror_topics"]] == [topic_name]
