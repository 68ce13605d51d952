"""A failback to a remote cluster that offers no WriteTxnMarkers, as several managed services do."""

import pytest

from clusterlink_proto import v1
from tests.profiles.profile import REMOTE, RESTART_RISK, Profile
from tests.profiles.proxy import limited
from tests.support import sources, topics
from tests.support.cutover import add_records, linked
from tests.support.waiting import wait_until

_PROFILE = Profile(
    "no WriteTxnMarkers",
    "The cluster does not offer this request, as with MSK Serverless and probably Confluent Cloud.",
    side=REMOTE,
    versions={"WriteTxnMarkers": None},
)


@pytest.mark.nightly(but="1")
@pytest.mark.parametrize("processes", [1, 2])
def test_a_failback_fills_gaps_with_transactions(
    source_cluster, destination_cluster, start_engine, topic_name, tried_profile, processes
):
    tried_profile(_PROFILE, f"A failback of a transactional topic passes. {RESTART_RISK}")
    there, here, name = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers, topic_name
    topics.create(there, name, partitions=4, is_empty=True)
    with limited(source_cluster, _PROFILE) as remote:
        engine = linked(source_cluster, start_engine(), name, [name], bootstrap=remote, mode=v1.LINK_MODE_BIDIRECTIONAL)
        engine.run("failover", "link", "--yes")
        sources.write_transactions(here, name, partitions=4, rounds=5, seed=1)
        printed = engine.run("failback", "link", "--dry-run", "--verbose")
        assert "The cluster of the new mirrors allows no markers" in printed.stdout + printed.stderr
        if processes > 1:
            engine.wait_for_shares(other := start_engine(state_topic=engine.state_topic))
            engine.run("mirror", "truncate-and-restore", name, "--yes")
            for victim in (other, engine):
                sources.write_transactions(here, name, partitions=4, rounds=5, seed=2)
                wait_until(lambda: topics.log_ends(there, name) == topics.log_ends(here, name), "the copy")
                victim.kill()
                victim.start()
        engine.run("failback", "link", "--yes")
        add_records(source_cluster, name, 10)
        engine.wait_until_caught_up(name, source_cluster)
        engine.verify("link")
        assert not engine.status().problems
