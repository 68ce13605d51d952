"""A link that copies the offsets of a test's own groups, and the calls with which tests watch a cutover."""

import json
from contextlib import ExitStack, contextmanager

from confluent_kafka import Producer, TopicPartition

from clusterlink_engine.devkit import ports
from clusterlink_proto import v1
from tests.support import produce, topics
from tests.support.proxy import Proxy
from tests.support.waiting import wait_until

RECORDS = 100


def linked(source, engine, prefix, names, *, bootstrap="", **fields):
    """Mirror new topics whose only partition ends at `RECORDS`, and copy the groups with a prefix every second."""
    sync = v1.ConsumerOffsetSync(
        enable=True, interval_ms=1000, group_filters=[v1.Filter(name=prefix, pattern_type="PREFIXED")]
    )
    engine.create_link("link", bootstrap or source.bootstrap_servers, consumer_offset_sync=sync, **fields)
    for name in names:
        if is_new := not topics.exists(source.bootstrap_servers, name):
            topics.create(source.bootstrap_servers, name)
        add_records(source, name, RECORDS - is_new * topics.log_ends(source.bootstrap_servers, name)[0])
        engine.create_mirror("link", name)
    for name in names:
        engine.wait_until_caught_up(name, source)
    return engine


def add_records(cluster, topic, count):
    produce.write(cluster.bootstrap_servers, topic, produce.random_bytes(count, size=100))


def commit(member, topic, offset):
    """Commit an offset of the only partition as a member of a group."""
    member.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)


def transactional(cluster, name):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": name, "log_level": 0})
    producer.init_transactions(60)
    return producer


def wait_for_detail(engine, topic, text):
    wait_until(lambda: text in engine.mirror(topic).state_detail, f"{topic} to say: {text}")


def wait_for_state(engine, names, state):
    wait_until(lambda: {engine.state(name) for name in names} == {state}, f"{names} to be {state}")


def offset_errors(engine):
    """Return the errors of the offset sync by their codes."""
    tasks = engine.links.GetLink(v1.GetLinkRequest(name="link"), timeout=30).tasks
    return {error.code: error.message for task in tasks if task.name == "ConsumerOffsetSync" for error in task.errors}


def as_json(engine, *arguments, code=0):
    return json.loads(engine.run(*arguments, "-o", "json", code=code).stdout)


def logged_errors(engine):
    return [line for line in engine.log().splitlines() if " ERROR " in line]


@contextmanager
def behind_proxies(cluster):
    """Provide a proxy for each broker of a cluster, by node id."""
    before = {node.port: ports.free_port() for node in cluster.nodes}
    with ExitStack() as stack:
        yield {
            node.node_id: stack.enter_context(Proxy(node.port, 1, own_port=before[node.port], others=before))
            for node in cluster.nodes
        }
