"""Save what an engine has stored into `states/`, and load it."""

import json
import re
import socket
from base64 import urlsafe_b64decode
from pathlib import Path

from confluent_kafka import TopicCollection

from tests.support import set_aside, topics

FOLDER = Path(__file__).with_name("states")


def load(name):
    return json.loads((FOLDER / f"{name}.json").read_text())


def records_of(cluster, state_topic):
    """Return the last value of each key of a state topic."""
    latest = {record.key: record.value for record in sorted(set_aside.in_topic(cluster, state_topic))}
    return {key.decode(): json.loads(value) for key, value in sorted(latest.items()) if value}


def topic_id(cluster, name):
    client = topics.admin(cluster.bootstrap_servers)
    description = client.describe_topics(TopicCollection([name]))[name].result(60)
    return urlsafe_b64decode(f"{description.topic_id}==".replace("+", "-").replace("/", "_")).hex()


def save(name, engine, source, destination, placeholders=()):
    """Write the state of an engine that has ended. The records of its sets must be text."""
    events = sorted(set_aside.in_topic(destination, f"{engine.state_topic}-events"))
    parts = {
        "records": records_of(destination, engine.state_topic),
        "events": [json.loads(record.value) for record in events],
        "set_aside": list(map(_as_text, sorted(set_aside.in_topic(destination, set_aside.topic_of(engine))))),
        "placeholders": list(placeholders),
        "source": _described(source),
        "destination": _described(destination),
    }
    text = ",\n".join(f" {json.dumps(part)}: {_lines(content)}" for part, content in parts.items())
    with (FOLDER / f"{name}.json").open("x") as file:
        file.write(re.sub(rf'(?<=[" ]){re.escape(socket.gethostname())}(?=[" ,.])', "engine-1", f"{{\n{text}\n}}\n"))


def _lines(content):
    """Return JSON with one entry in each line."""
    if isinstance(content, list):
        return "[" + ",".join(f"\n  {json.dumps(entry)}" for entry in content) + "\n ]"
    return "{" + ",".join(f"\n  {json.dumps(key)}: {json.dumps(entry)}" for key, entry in content.items()) + "\n }"


def _as_text(record):
    headers = [(name, value.decode()) for name, value in record.headers]
    return {"key": record.key.decode(), "value": record.value.decode(), "headers": headers}


def _described(cluster):
    servers = cluster.bootstrap_servers
    names = sorted(name for name in topics.admin(servers).list_topics(timeout=60).topics if not name.startswith("_"))
    found = {
        name: {
            "id": topic_id(cluster, name),
            "starts": list(topics.log_starts(servers, name).values()),
            "ends": list(topics.log_ends(servers, name).values()),
            "config": topics.own_settings(servers, name),
        }
        for name in names
    }
    return {"servers": servers, "cluster_id": cluster.cluster_id, "topics": found}
