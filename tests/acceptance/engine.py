"""The engines for the tests with Terraform: a real one, and the interface that all engines have."""

from dataclasses import dataclass, field
from typing import Protocol

import grpc

from clusterlink_engine.cli.shared.common import ask
from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from tests.support import produce, topics
from tests.support.waiting import wait_until


class Engine(Protocol):
    """An engine that allows ten links, all of them for the test."""

    @property
    def endpoint(self) -> str:
        """Address of the API."""

    @property
    def remote_bootstrap(self) -> str:
        """Address of the remote cluster."""

    def create_source_topic(self, name: str, partitions: int = 1) -> None:
        """Create a topic on the remote cluster."""

    def fail_mirror_topic(self, name: str) -> None:
        """Make a mirror topic fail by writing a record into it."""


@dataclass
class RealEngine:
    """An engine process between two real clusters.

    Tests share the clusters, so each test deletes its topics.
    """

    endpoint: str
    local_bootstrap: str
    remote_bootstrap: str
    source_topics: list[str] = field(default_factory=list)

    def create_source_topic(self, name: str, partitions: int = 1, *, is_empty: bool = False) -> None:
        """Create a topic on the remote cluster.

        A topic that a link is waiting for must be empty. Otherwise the link can find it while its past is written, and lose
        the records that are deleted then.
        """
        topics.create(self.remote_bootstrap, name, partitions, is_empty=is_empty)
        self.source_topics.append(name)

    def wait_until_active(self, *names: str) -> None:
        """Wait until these mirror topics are ACTIVE, or all of them.

        Apply ends while the mirror of an old topic is SEEDING. It cannot be promoted or reversed then, and a destroy
        deletes its topic.
        """
        client = EngineClient(self.endpoint)

        def are_active() -> bool:
            states = {topic.name: topic.state for topic in client.list_mirror_topics()}
            assert {states.get(name) for name in names or states} == {v1.MIRROR_TOPIC_STATE_ACTIVE}, states
            return True

        wait_until(are_active, "the mirror topics to be ACTIVE")

    def fail_mirror_topic(self, name: str) -> None:
        """Write a record into a mirror topic, and wait until the engine has noticed."""
        self.wait_until_active(name)
        produce.write(self.local_bootstrap, name, [produce.Record(b"key", b"foreign")])
        client = EngineClient(self.endpoint)

        def failed() -> bool:
            topic = client.get_mirror_topic(name)
            return topic is not None and topic.error == "FOREIGN_WRITE"

        wait_until(failed, f"{name} to fail")

    def fail_over(self, link: str) -> None:
        """Fail over all mirror topics of a link as an operator does, and wait until they are STOPPED."""
        client = EngineClient(self.endpoint)
        request = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_FAILOVER, link=link, all=True)
        client.change_mirror_topics(request, seconds=60)
        wait_until(
            lambda: all(topic.state == v1.MIRROR_TOPIC_STATE_STOPPED for topic in client.list_mirror_topics(link)),
            "the failover",
        )

    def clean_up(self) -> None:
        """Delete what the test has created, on the engine and on both clusters."""
        client = EngineClient(self.endpoint)
        for link in client.list_links():
            if link.deletion_protection:
                client.update_link(v1.Link(name=link.name), ["deletion_protection"], seconds=60)
            for topic in filter(lambda topic: topic.deletion_protection, client.list_mirror_topics(link.name)):
                client.update_mirror_topic(
                    v1.MirrorTopic(name=topic.name, link=link.name), ["deletion_protection"], seconds=60
                )
            for name in [topic.name for topic in client.list_mirror_topics(link.name)]:
                state = wait_until(lambda name=name: _settled_state(client, name), f"{name} to be settled")  # type: ignore[misc]
                # The topic of a STOPPED one is deleted below.
                is_stopped = state == v1.MIRROR_TOPIC_STATE_STOPPED
                disposal = v1.TOPIC_DISPOSAL_KEEP_TOPIC if is_stopped else v1.TOPIC_DISPOSAL_DELETE_TOPIC
                client.delete_mirror_topic(name, link.name, disposal, seconds=60)
            # The link may have created its automatic mirror topics again.
            client.delete_link(link.name, seconds=60, detach=True)
        with grpc.insecure_channel(self.endpoint) as channel:  # The sets of a deleted link stay.
            sets = ask(channel, v1.ListRecordSetsRequest()).sets
            if sets:
                ask(channel, v1.DropRecordSetsRequest(ids=[each.id for each in sets]))
        local = topics.admin(self.local_bootstrap).list_topics(timeout=30).topics
        for name in self.source_topics:
            if topics.exists(self.remote_bootstrap, name):
                topics.delete(self.remote_bootstrap, name)
            for kept in local:
                if kept.endswith(name):
                    topics.delete(self.local_bootstrap, kept)
        self.source_topics.clear()


def _settled_state(client: EngineClient, name: str) -> v1.MirrorTopicState.ValueType | None:
    """Return the state of a mirror topic, or None while it is promoted, failed over or reversed."""
    topic = client.get_mirror_topic(name)
    assert topic is not None
    return topic.state if not topic.stop or topic.state == v1.MIRROR_TOPIC_STATE_STOPPED else None
