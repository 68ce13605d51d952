"""An outage of a cluster with one broker, after which other tests can use it again."""

import uuid
from contextlib import contextmanager

from confluent_kafka.cimpl import NewTopic

from tests.support import topics
from tests.support.waiting import wait_until

_SECONDS = 3


@contextmanager
def frozen(cluster):
    """Stop the broker's process, and afterwards wait until it serves new clients.

    Its controller fences it for a moment when it continues. A client of librdkafka that starts just then learns of no
    broker, and waits until its request times out.
    """
    (node,) = cluster.nodes
    node.suspend()
    try:
        yield
    finally:
        node.resume()
        wait_until(lambda: _leads_a_new_topic(cluster.bootstrap_servers), "the broker to be unfenced")


def _leads_a_new_topic(bootstrap):
    client, name = topics.admin(bootstrap), f"_unfenced-{uuid.uuid4().hex}"
    client.create_topics([NewTopic(name, 1, 1)], request_timeout=_SECONDS)[name].result()
    try:
        return client.list_topics(name, timeout=_SECONDS).topics[name].partitions[0].leader >= 0
    finally:
        client.delete_topics([name], request_timeout=_SECONDS)[name].result()
