"""Begin and end the mirroring of a topic with one partition, as an operator does."""

from clusterlink_proto import v1
from tests.support import topics
from tests.support.outages import frozen
from tests.support.waiting import wait_until


def mirror(engine, source, topic):
    """Mirror a topic by a link that can be reversed, and wait until it has caught up."""
    engine.create_link("link", source.bootstrap_servers, mode=v1.LINK_MODE_BIDIRECTIONAL)
    engine.create_mirror("link", topic)
    engine.wait_until_caught_up(topic, source)


def promote(engine, topic):
    engine.run("mirror", "promote", topic)


def reverse(engine, topic, new_source):
    is_back = engine.mirror(topic).direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
    engine.run("mirror", "reverse-and-start", topic, "--direction", "REMOTE_TO_LOCAL" if is_back else "LOCAL_TO_REMOTE")
    engine.wait_until_caught_up(topic, new_source)


def fail_over_after_a_crash(engine, source, destination, topic):
    """Fail over by a process that cannot know what its predecessor has sent."""
    ends = topics.log_ends(destination.bootstrap_servers, topic)
    engine.kill()
    with frozen(source):
        engine.start()
        engine.failover(topic)
        wait_until(lambda: engine.state(topic) == "STOPPED", "the failover")
    assert topics.log_ends(destination.bootstrap_servers, topic) == ends
