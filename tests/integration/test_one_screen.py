"""A whole disaster fits on one screen, and the manual shows what is printed.

CLUSTERLINK_TEST_REWRITE_TRANSCRIPTS=1 lets the test with 200 topics write its transcript into the manual.
"""

import os
import pty
import re
import subprocess
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
from confluent_kafka import Consumer

from benchmarks import many_topics
from clusterlink_proto import v1
from tests.support import groups, topics
from tests.support.waiting import wait_until

PAGE = Path(__file__).parents[2] / "docs/how-to/survive-a-disaster.md"

_BLOCK = re.compile(r"(?<=```console\n).*?(?=```)", re.DOTALL)
_CHANGING = r"\d\d:\d\d(:\d\d)? UTC( on \d+ \w+ \d+)?|\d+ (s|min)\b|until \d+ \w+ \d+|[\d.]+ (kB|MB|bytes)|\d+ topics"


class _Terminal:
    """Runs commands at a terminal, confirms their questions, and keeps what stays on the screen."""

    def __init__(self, engine):
        self.lines, self._engine = [], engine

    def run(self, command, code=0):
        main, other = pty.openpty()
        words = [sys.executable, "-m", "clusterlink_engine", *command.split(), "--engine", self._engine.endpoint]
        shown, has_confirmed = b"", False
        with subprocess.Popen(
            words, stdin=other, stdout=other, stderr=other, env=os.environ | {"COLUMNS": "100"}
        ) as process:
            os.close(other)
            with suppress(OSError):  # Linux ends the output so.
                while data := os.read(main, 4096):
                    shown += data
                    if shown.endswith(b"[y/N] ") and not has_confirmed:
                        has_confirmed = os.write(main, b"y\n")
        os.close(main)
        lines = [line.rpartition("\r\x1b[K")[2] for line in shown.decode().split("\r\n")[:-1]]
        assert process.returncode == code, lines
        self.lines += [*([""] if self.lines else []), f"$ clusterlink {command}", *lines]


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
    wait_until(lambda: _link(engine).disaster.cause, "the outage")
    terminal = _Terminal(engine)
    terminal.run("status", code=1)
    terminal.run("failover shop")
    many_topics.write(standby.bootstrap_servers, ["payments"], 500)
    return terminal, engine, source, standby


@pytest.mark.parametrize("failed_over", [4, pytest.param(200, marks=pytest.mark.slow)], indirect=True)
def test_the_manual_shows_a_whole_disaster(failed_over):
    terminal, engine, source, standby = failed_over
    meanwhile = engine.run("status", code=1, brief=True).stdout.splitlines()
    assert [line.split()[0] for line in meanwhile] == ["shop:", "Only", "and", "NOW", "LATER"]
    source.nodes[0].start()
    wait_until(lambda: _link(engine).disaster.is_source_up, "the return of the source")
    terminal.run("status", code=1)
    terminal.run("failback shop")
    terminal.run(terminal.lines[-1].partition("clusterlink ")[2])

    assert sum(topics.log_ends(source.bootstrap_servers, "payments").values()) >= 100 + 500 + 2928
    text = "".join(f"{line}\n" for line in terminal.lines)
    assert len(terminal.lines) <= 50, text
    assert max(map(len, terminal.lines)) <= 100, text
    text = text.replace(source.bootstrap_servers, "east:9092").replace(standby.bootstrap_servers, "west:9092")
    if os.environ.get("CLUSTERLINK_TEST_REWRITE_TRANSCRIPTS"):
        PAGE.write_text(_BLOCK.sub(lambda _: text, PAGE.read_text(), 1))
    assert _steady(text) == _steady(_BLOCK.search(PAGE.read_text())[0]), text


@pytest.mark.slow
@pytest.mark.parametrize("failed_over", [4], indirect=True)
def test_the_advice_for_a_drill_works(failed_over):
    terminal, engine, source, _ = failed_over
    source.nodes[0].start()
    wait_until(lambda: _link(engine).disaster.is_source_up, "the return of the source")
    terminal.run("status", code=1)
    del terminal.lines[:-1]
    terminal.run(terminal.lines.pop().partition("clusterlink ")[2])
    text = " ".join(" ".join(terminal.lines).split())
    assert "Set aside 500 records that only standby has (payments 500)" in text
    assert "Undone: the link mirrors 4 topics again." in text
    assert len(terminal.lines) <= 12, terminal.lines
    assert max(map(len, terminal.lines)) <= 100, terminal.lines


@pytest.mark.slow
def test_a_failback_names_missing_rights_before_it_moves(start_cluster, start_engine, topic_name):
    source = start_cluster(users={"application": "password"})
    topics.create(source.bootstrap_servers, topic_name, 1)
    engine = start_engine()
    engine.create_link("shop", source.bootstrap_servers)
    engine.create_mirror("shop", topic_name)
    engine.wait_until_caught_up(topic_name, source)
    engine.run("failover", "shop", "--yes")
    shown = engine.run("failback", "shop", "--dry-run", brief=True).stdout
    assert "Only the remote cluster has an authorizer" in shown
