"""A secret that has run into another value reaches no response, event or log line of an engine."""

import json
from collections.abc import Callable, Iterator
from itertools import cycle
from pathlib import Path
from typing import Any

import grpc
import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient

from clusterlink_engine.api.access import is_of_gateway
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import stray_secrets, v1
from tests.support import produce
from tests.support.engine import EngineProcess
from tests.support.rest import Rest, configs
from tests.support.slips import SECRET_LINES, assert_hidden, slips
from tests.support.waiting import MAX_WAIT, wait_until


def requests(message: Any, texts: Iterator[str]) -> Iterator[dict[str, Any]]:
    """Yield a request as JSON for each field that takes a text."""
    for field in message.fields:
        kind = field.message_type
        if kind is not None and kind.GetOptions().map_entry:
            yield from ({field.name: {"a": next(texts)}}, {field.name: {next(texts): "a"}})
        elif kind is not None or field.type in (field.TYPE_STRING, field.TYPE_ENUM):
            values: list[Any] = [next(texts)] if kind is None else list(requests(kind, texts))
            yield from ({field.name: [value] if field.is_repeated else value} for value in values)


def stored(bootstrap: str, topic: str) -> str:
    """Return the records of the events topic as another system reads them."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False})
    try:
        consumer.assign([TopicPartition(topic, 0, 0)])
        _, end = consumer.get_watermark_offsets(TopicPartition(topic, 0), MAX_WAIT)
        return "\n".join(str(record.value()) for record in consumer.consume(end, MAX_WAIT))
    finally:
        consumer.close()


def test_no_output_has_the_secret(
    destination_cluster: KafkaCluster, start_engine: Callable[..., EngineProcess], tmp_path: Path
) -> None:
    engine = start_engine(log_level="debug", settings={"api": {"max_calls_per_second": 10_000}})
    bootstrap, topic = destination_cluster.bootstrap_servers, f"{engine.state_topic}-events"
    file = tmp_path / "link.config"
    file.write_text(f"bootstrap.servers={bootstrap}\ncluster.link.prefix=dr.{SECRET_LINES[0]}\n")
    printed = engine.run("link", "create", "dr", "--config", str(file), code=2)
    assert printed.stderr == f"clusterlink: {file}:2: cluster.link.prefix: {stray_secrets.PROBLEM}\n"

    texts = cycle(f"x{line}" for line in SECRET_LINES)
    for service in v1.DESCRIPTOR.services_by_name.values():
        for method in service.methods:
            if not is_of_gateway(f"/{service.full_name}/{method.name}"):
                for request in (*requests(method.input_type, texts), {next(texts): ""}):
                    status, text = engine.http(f"/api/v1/{service.name}/{method.name}", request)
                    assert status == 400 or "NOT_FOUND" in text, text
                    assert_hidden(text, request)

    rest = Rest(engine.http_address, destination_cluster.cluster_id)
    for changed in slips(f"cluster.link.prefix=dr.\nsasl.mechanism=PLAIN\n{SECRET_LINES[1]}"):
        values = {line.partition("=")[0]: line.partition("=")[2] for line in changed.splitlines()}
        response = rest("POST /links?link_name=dr", {"source_cluster_id": "a", "configs": configs(values)})
        assert response.status == 400
        assert_hidden(response.text, changed)

    remote = v1.RemoteCluster(bootstrap_servers=[bootstrap])
    for name, prefix, told in (("dr", next(texts), "missing line break"), ("last", "harm less", '"harm less"')):
        with pytest.raises(grpc.RpcError) as caught:
            engine.links.CreateLink(
                v1.CreateLinkRequest(link=v1.Link(name=name, topic_prefix=prefix, remote_cluster=remote)),
                timeout=MAX_WAIT,
            )
        assert told in str(caught.value.details())
        assert_hidden((caught.value, caught.value.trailing_metadata()))
    wait_until(lambda: "`link.topic_prefix`" in engine.run("events", "--link", "last").stdout, "the last event")
    kept = stored(bootstrap, topic) + engine.log()
    assert "Refused: INVALID_ARGUMENT at `link.topic_prefix`." in kept
    assert "harm less" not in kept
    assert_hidden(kept)

    # An event of 0.1.0 is hidden, and the history continues after the purge that SECURITY.md describes.
    old = {"version": 1, "time": 0, "kind": "COMMAND", "message": f'Refused: The topic prefix "x{SECRET_LINES[1]}"'}
    produce.write(bootstrap, topic, [produce.Record(None, json.dumps(old).encode(), partition=0)])
    assert f"The topic prefix {stray_secrets.HIDDEN}" in engine.run("events", "-o", "json").stdout
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for purged in admin.delete_records([TopicPartition(topic, 0, -1)]).values():
        purged.result(MAX_WAIT)
    engine.run("link", "pause", "afterwards", code=1)
    wait_until(lambda: "afterwards" in engine.run("events").stdout, "an event after the purge")
    assert "topic prefix" not in engine.run("events", "-o", "json").stdout
