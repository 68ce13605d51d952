"""A whole disaster fits on one screen, and the manual shows what is printed.

CLUSTERLINK_TEST_REWRITE_TRANSCRIPTS=1 lets the test write its transcript into the manual.
"""

import os
import re
from functools import partial
from pathlib import Path

import pytest
from confluent_kafka import Consumer

from benchmarks import many_topics
from clusterlink_proto import v1
from tests.support import groups, topics
from tests.support.terminal import Terminal
from tests.support.waiting import wait_until

PAGE = Path(__file__).parents[3] / "docs/how-to/survive-a-disaster.md"

_BLOCK = re.compile(r"(?<=```console\n).*?(?=```)", re.DOTALL)
_CHANGING = r"\d\d:\d\d(:\d\d)? UTC( on \d+ \w+ \d+)?|\d+ (s|min)\b|\d+ \w+ \d{4}|[\d.]+ (kB|MB|bytes)|\d+ topics"


def _link(engine):
    return engine.status().links[0]


def _steady(text):
    """Return a transcript without what differs from run to run, and without the line breaks that this moves."""
    return re.sub(_CHANGING, "*", " ".join(text.split())).split("$ ")


@pytest.fixture
def failed_over(request, start_cluster, start_engine):
    """Return a terminal that has seen the source die with a backlog, and the failover."""
    source, standby = start_cluster(), start_cluster()
    lost = {"payments": 2928, "invoices": 334}
    for name in lost:
        topics.create(source.bootstrap_servers, name, many_topics.PARTITIONS)
    many_topics.write(source.bootstrap_servers, [*lost], 100)
    topics.create_many(source.bootstrap_servers, [f"shop-{number}" for number in range(request.param - len(lost))])
    groups.commit(source.bootstrap_servers, "billing", "payments", {0: 20, 1: 20})
    settings = {"group.id": "billing", "enable.auto.commit": False, "log_level": 0}
    consumer = Consumer({"bootstrap.servers": source.bootstrap_servers, **settings})
    consumer.subscribe(["payments"])
    wait_until(lambda: consumer.poll(0.1) is not None, "the consumer")
    engine = start_engine(standby.bootstrap_servers, settings={"local_cluster": {"name": "standby"}})
    every = [v1.Filter(name="*")]
    engine.create_link(
        "shop",
        source.bootstrap_servers,
        auto_create_mirror_topics=v1.AutoCreateMirrorTopics(enable=True, filters=every),
        consumer_offset_sync=v1.ConsumerOffsetSync(enable=True, group_filters=every, interval_ms=1000),
    )
    wait_until(lambda: _link(engine).mirror_topics == {"ACTIVE": request.param}, "all mirror topics")
    offsets = partial(groups.committed, standby.bootstrap_servers, "billing", "payments", many_topics.PARTITIONS)
    wait_until(lambda: offsets() == {0: 20, 1: 20}, "the offsets of the group")

    engine.run("link", "pause", "shop")
    for name, count in lost.items():
        many_topics.write(source.bootstrap_servers, [name], count)
    wait_until(lambda: _link(engine).lag.records == sum(lost.values()), "the lag")
    consumer.close()
    source.nodes[0].kill()
    engine.run("link", "resume", "shop")
    wait_until(lambda: "refused" in _link(engine).disaster.cause, "the outage")  # A reset can come first.
    terminal = Terminal(engine)
    terminal.run("status", code=1)
    terminal.run("failover shop")
    many_topics.write(standby.bootstrap_servers, ["payments"], 500)
    return terminal, engine, source, standby


@pytest.mark.nightly
@pytest.mark.parametrize("failed_over", [200], indirect=True)
def test_the_manual_shows_a_whole_disaster(failed_over):
    terminal, engine, source, standby = failed_over
    meanwhile = engine.run("status", code=1).stdout.splitlines()
    assert [line.split()[0] for line in meanwhile] == ["shop:", "Left", "NEXT"]
    source.nodes[0].start()
    wait_until(lambda: _link(engine).disaster.is_source_up, "the return of the source")
    wait_until(lambda: sum(each.records for each in engine.status().record_sets) == 2928 + 334, "the sets")
    terminal.run("status", code=1)
    terminal.paste()
    terminal.paste()

    assert sum(topics.log_ends(source.bootstrap_servers, "payments").values()) >= 100 + 500 + 2928
    text = terminal.text
    assert len(terminal.lines) <= 44, text
    text = text.replace(source.bootstrap_servers, "east:9092").replace(standby.bootstrap_servers, "west:9092")
    if os.environ.get("CLUSTERLINK_TEST_REWRITE_TRANSCRIPTS"):
        PAGE.write_text(_BLOCK.sub(lambda _: text, PAGE.read_text(), 1))
    assert _steady(text) == _steady(_BLOCK.search(PAGE.read_text())[0]), text


@pytest.mark.nightly
@pytest.mark.parametrize("failed_over", [4], indirect=True)
def test_the_undo_works_after_a_real_failover(failed_over, tmp_path):
    terminal, engine, source, _ = failed_over
    source.nodes[0].start()
    wait_until(lambda: _link(engine).disaster.is_source_up, "the return of the source")
    text = terminal.run("failover shop --undo")
    assert "Deletes payments at standby, and copies it again" in text
    assert "Keeps 500 records of payments that only standby has" in text
    assert "Undone: the link mirrors 4 topics again." in text
    assert "Saved 500 records of payments" in engine.run("set-aside", "save", "shop", str(tmp_path)).stderr
    assert "Replay 500 records" in terminal.run("status", code=1)
    assert "Replayed 500 records." in terminal.paste()
    wait_until(lambda: "Everything is healthy." in engine.run("status", code=None).stdout, "a healthy link")


@pytest.mark.nightly
def test_a_failback_names_missing_rights_before_it_moves(start_cluster, start_engine, topic_name):
    source = start_cluster(users={"application": "password"})
    topics.create(source.bootstrap_servers, topic_name, 1)
    engine = start_engine()
    engine.create_link("shop", source.bootstrap_servers)
    engine.create_mirror("shop", topic_name)
    engine.wait_until_caught_up(topic_name, source)
    engine.run("failover", "shop", "--yes")
    shown = engine.run("failback", "shop", "--dry-run").stdout
    assert f"Only {source.bootstrap_servers} has an authorizer" in shown
