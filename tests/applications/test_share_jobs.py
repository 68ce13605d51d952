"""Merged batches do not make a share group repeat its jobs, also if it starts only after the failover."""

import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import ShareConsumer

from tests.applications import group_settings
from tests.support import groups, produce, raw, topics
from tests.support.clusters import DESTINATION
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly

_JOBS, _JOB_SECONDS, _WORKERS = 3000, 0.02, 4


def test_each_job_runs_once(source_cluster, start_cluster, start_engine, topic_name):
    cluster, there, name = (
        start_cluster(groups.SHARE_VERSION, past=DESTINATION),
        source_cluster.bootstrap_servers,
        topic_name,
    )
    here, engine = cluster.bootstrap_servers, start_engine(cluster.bootstrap_servers)
    topics.create(there, name, is_empty=True)
    produce.write(there, name, produce.random_bytes(_JOBS, 100), settings={"batch.num.messages": 1})
    engine.create_link("link", there)
    engine.create_mirror("link", name)
    engine.wait_until_caught_up(name, source_cluster)
    sizes = [
        raw.last_offset(batch) - raw.base_offset(batch) + 1
        for _, batch in raw.batches(raw.leaders(here, name)[0], name, 0, 0, _JOBS)
    ]
    assert max(sizes) == 500
    engine.run("failover", "link", "--yes")
    group_settings.alter(cluster, name, {"share.auto.offset.reset": "earliest"})
    runs, is_over = [], threading.Event()

    def work(_):
        worker = ShareConsumer({"bootstrap.servers": here, "group.id": name})
        worker.subscribe([name])
        while not is_over.is_set():
            for job in worker.poll(0.5):
                is_over.wait(_JOB_SECONDS)
                runs.append(job.offset())
        worker.close()

    with ThreadPoolExecutor(_WORKERS) as pool:
        working = pool.map(work, range(_WORKERS))
        try:
            wait_until(lambda: len(set(runs)) == _JOBS, "all jobs", deadline=150, pause=0.5)
        finally:
            is_over.set()
        list(working)
    assert Counter(Counter(runs).values()) == {1: _JOBS}
