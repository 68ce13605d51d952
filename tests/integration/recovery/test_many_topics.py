"""The requests of an operation grow with its steps, and not with its topics."""

from collections import Counter

import pytest

from benchmarks import many_topics
from clusterlink_proto import v1
from tests.support import topics
from tests.support.compare import assert_mirrors
from tests.support.cutover import as_json
from tests.support.proxy import Proxy
from tests.support.waiting import wait_until

FEW, MANY = 10, 100


def _link(engine, link, remote, prefix):
    filters = [v1.Filter(name=prefix, pattern_type="PREFIXED")]
    engine.create_link(
        link,
        remote,
        auto_create_mirror_topics=v1.AutoCreateMirrorTopics(enable=True, filters=filters),
        consumer_offset_sync=v1.ConsumerOffsetSync(enable=True, group_filters=filters),
    )


def _wait_until_active(engine, link, count):
    def is_copied():
        found = as_json(engine, "mirror", "list", "--link", link).get("mirror_topics", [])
        return sum(each["state"].endswith("ACTIVE") for each in found) == count

    wait_until(is_copied, "all mirror topics")
    wait_until(
        lambda: not any(each.lag.records or each.lag.unknown_partitions for each in engine.status().links), "no lag"
    )


def _count_requests(engine, source, destination, proxy, prefix, count):
    """Take a link through all operations, and return the responses of the remote cluster to each, by API key."""
    link, counted = f"link-{count}", {}
    names = many_topics.create(source.bootstrap_servers, prefix, count)
    everything = ("--link", link, "--all", "--yes")

    def run(name, *words, **options):
        before = Counter(proxy.responses)
        engine.run(*words, **options)
        counted[name] = Counter(proxy.responses) - before

    _link(engine, link, proxy.bootstrap_servers, prefix)
    _wait_until_active(engine, link, count)
    run("verify", "verify", link)
    run("readiness", "failover", link, "--dry-run")
    run("failover", "failover", link, "--yes")
    many_topics.write(destination.bootstrap_servers, names, 2)
    run("undo", "failover", link, "--undo", "--differences", "trim", "--yes")
    _wait_until_active(engine, link, count)
    engine.run("failover", link, "--yes")
    for cluster in (source, destination):
        many_topics.write(cluster.bootstrap_servers, names, 2)
    run("failback with records to set aside", "failback", link, "--differences", "keep", "--yes")
    run("reverse", "mirror", "reverse-and-start", *everything, "--ignore-groups")
    engine.run("mirror", "reverse-and-start", *everything, "--ignore-groups", "--direction", "REMOTE_TO_LOCAL")
    run("promote", "mirror", "promote", *everything, "--ignore-groups", "--block-producers")
    run("delete", "mirror", "delete", *everything)
    return counted


@pytest.mark.change
@pytest.mark.whole_machine  # Polls are counted too, and the load of other tests makes each step last for more of them.
def test_no_step_sends_a_request_for_each_topic(source_cluster, destination_cluster, start_engine, topic_name):
    with Proxy(source_cluster.nodes[0].port, 1) as proxy:
        # Requests are combined while they wait for an earlier one.
        proxy.make_faults(frozenset(range(100)), delay=0.03)
        engine = start_engine()
        few, many = (
            _count_requests(engine, source_cluster, destination_cluster, proxy, f"{topic_name}-{count}-", count)
            for count in (FEW, MANY)
        )
        engine.stop()
    # A serial step sends at least one request of its kind for each topic.
    grown = {(name, key): more for name in many for key, more in (many[name] - few[name]).items() if more >= MANY - FEW}
    assert grown == {}


@pytest.mark.nightly
def test_a_failback_goes_on_after_a_kill(source_cluster, destination_cluster, start_engine, topic_name):
    old, new, engine = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers, start_engine()
    names = many_topics.create(old, topic_name, 200)
    _link(engine, "link", old, topic_name)
    _wait_until_active(engine, "link", len(names))
    engine.run("failover", "link", "--yes")
    many_topics.write(new, names, 4)

    failback = v1.Failback(link="link")
    preview = engine.operations.StartOperation(v1.StartOperationRequest(failback=failback, validate_only=True))
    request = v1.StartOperationRequest(failback=failback, confirmation=preview.confirmation, unattended=True)
    engine.operations.StartOperation(request)

    def directions():
        return Counter(each["direction"] for each in as_json(engine, "mirror", "list")["mirror_topics"])

    wait_until(lambda: any("LOCAL_TO" in each for each in directions()), "the first restore")
    assert engine.status().links[0].recovery.next_step.text.startswith("Wait. This is running")
    engine.kill()
    engine.start()
    wait_until(lambda: not engine.status().operations, "the end of the failback", deadline=120)

    assert [("REMOTE_TO" in each, count) for each, count in directions().items()] == [(True, len(names))]
    assert engine.verify_by_engine("link").state == v1.VERIFICATION_STATE_EQUAL
    for name in names[::10]:
        assert_mirrors(old, new, name)
    assert all(topics.log_ends(old, name) == {0: 12, 1: 12} for name in names)
