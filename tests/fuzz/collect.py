"""Write `responses.jsonl`: what a real broker sends in each scenario, in the newest versions and in the oldest that we take.

.venv/bin/python -m tests.fuzz.collect [SCENARIO ...]
"""

import asyncio
import base64
import json
import sys
import warnings
from collections.abc import Sequence
from typing import Any, ClassVar
from unittest.mock import patch

warnings.filterwarnings("ignore", category=DeprecationWarning)  # kafka-python, on Python 3.11 and 3.12

from clusterlink_engine.admin import acls  # noqa: E402
from clusterlink_engine.base.errors import Side  # noqa: E402
from clusterlink_engine.devkit.kafka import KafkaCluster  # noqa: E402
from clusterlink_engine.model.acls import Acl  # noqa: E402
from clusterlink_engine.security.connection import Security  # noqa: E402
from clusterlink_engine.wire import cluster as cluster_module  # noqa: E402
from clusterlink_engine.wire.cluster import Cluster  # noqa: E402
from clusterlink_engine.wire.connection import Connection  # noqa: E402
from tests.fuzz.replay import RECORDED, SCRAM, SECURITY, USERS, AskedCluster, Response  # noqa: E402
from tests.fuzz.scenarios import SCENARIOS, TOPIC  # noqa: E402
from tests.support import groups, produce, topics  # noqa: E402

_ATTEMPTS = 40

# The oldest versions that the engine takes, of those APIs of which it takes several, by API key.
_OLDEST = {
    0: 9,
    1: 12,
    2: 4,
    3: 10,
    15: 3,
    16: 3,
    21: 1,
    22: 3,
    23: 3,
    26: 3,
    29: 1,
    30: 1,
    31: 1,
    32: 1,
    35: 1,
    36: 0,
    69: 0,
}
# InitProducerId is asked for in two ways, of which one takes older ones; who knows two protocols of groups tells which it is.
_OLDEST_OF = {"producers": {22: 1}, "members": {16: 5}}


class _RecordingConnection(Connection):
    responses: ClassVar[list[Response]] = []

    def send(self, api_key: int, api_version: int, body: Sequence[Any], **options: Any) -> "asyncio.Future[memoryview]":
        future = super().send(api_key, api_version, body, **options)

        def done(future: "asyncio.Future[memoryview]") -> None:
            if not future.cancelled() and future.exception() is None:
                self.responses.append(Response(api_key, api_version, bytes(future.result())))

        future.add_done_callback(done)
        return future


class _RecordingCluster(AskedCluster):
    most: dict[int, int] | None = None

    async def _api_versions(self, connection: Connection) -> dict[int, tuple[int, int]]:
        found = await super()._api_versions(connection)
        if self.most is not None:
            found |= {key: (min(found[key][0], most), most) for key, most in self.most.items() if key in found}
        return found


async def _record(kafka: KafkaCluster, scenario: str, topic_id: str, oldest: bool) -> dict[str, object]:
    for attempt in range(_ATTEMPTS):
        responses: list[Response] = []
        cluster = _RecordingCluster(
            Side.REMOTE, [kafka.sasl_bootstrap_servers], SECURITY[scenario == SCRAM], timeout=15.0
        )
        cluster.topic_id = topic_id
        if oldest:
            cluster.most = _OLDEST | _OLDEST_OF.get(scenario, {})
        _RecordingConnection.responses = responses
        try:
            await cluster.metadata([TOPIC])
            await SCENARIOS[scenario](cluster)
        except Exception:
            if attempt == _ATTEMPTS - 1:
                raise
            await asyncio.sleep(0.5)  # coordinators come up late, and ACLs go by a moment after they were made
            continue
        finally:
            cluster.close()
        encoded = [(key, version, base64.b64encode(body).decode()) for key, version, body in responses]
        return {"scenario": scenario, "oldest": oldest, "responses": encoded}
    raise AssertionError("unreachable")


async def _collect(kafka: KafkaCluster, scenarios: Sequence[str]) -> list[dict[str, object]]:
    local = Cluster(Side.LOCAL, [kafka.bootstrap_servers], Security(), timeout=15.0)
    topic_id = (await local.metadata([TOPIC])).topics[TOPIC].topic_id
    everything = [("TOPIC", "*"), ("GROUP", "*"), ("CLUSTER", "kafka-cluster"), ("TRANSACTIONAL_ID", "*")]
    rights = [
        Acl(
            resource_type=kind,
            resource_name=name,
            pattern_type="LITERAL",
            principal="User:alice",
            host="*",
            operation="ALL",
            permission_type="ALLOW",
        )
        for kind, name in everything
    ]
    await acls.create_acls(local, rights)
    local.close()
    return [await _record(kafka, scenario, topic_id, oldest) for scenario in scenarios for oldest in (False, True)]


def _lines(kafka: KafkaCluster, scenarios: Sequence[str]) -> list[str]:
    with patch.object(cluster_module, "Connection", _RecordingConnection), kafka:
        here = kafka.bootstrap_servers
        topics.create(here, TOPIC, partitions=2)
        produce.write(here, TOPIC, produce.varied(12, 2))
        newer = {"group.protocol": "consumer"}
        with groups.member(here, "classic-group", TOPIC), groups.member(here, "newer-group", TOPIC, **newer):
            return [json.dumps(entry) for entry in asyncio.run(_collect(kafka, scenarios))]


def main() -> None:
    """Start brokers and record the named scenarios, or all."""
    wanted = sys.argv[1:] or list(SCENARIOS)
    lines = [line for line in RECORDED.read_text().splitlines() if json.loads(line)["scenario"] not in wanted]
    if plain := [scenario for scenario in wanted if scenario != "share groups"]:
        lines += _lines(KafkaCluster(users=USERS), plain)
    if "share groups" in wanted:
        sharing = KafkaCluster(groups.SHARE_VERSION, users=USERS, settings=groups.SHARE_GROUPS)
        lines += _lines(sharing, ["share groups"])
    RECORDED.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
