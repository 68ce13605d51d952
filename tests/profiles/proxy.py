"""Proxies in front of real brokers that apply a profile."""

import asyncio
import struct
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from confluent_kafka import KafkaException

from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.api_names import API_NAMES
from tests.profiles.profile import Profile
from tests.support import topics
from tests.support.proxy import FETCH, PRODUCE, Proxy, acks_of, read_frame
from tests.support.schemas import Codec

_TOPIC = 2  # Resource type of IncrementalAlterConfigs.

# For each request with topic settings: its list of topics, the list in the response, and the field with a topic's name.
_WITH_SETTINGS = {
    "CreateTopics": ("Topics", "Topics", "Name"),
    "IncrementalAlterConfigs": ("Resources", "Responses", "ResourceName"),
}


class ProfileProxy(Proxy):
    """Proxy for one broker. For a habit that `Profile` cannot describe, override `respond`.

    Attributes:
        seen: Number of requests by name.
        not_offered: Requests that a client has sent although the profile does not offer them, with their versions.
    """

    def __init__(self, profile: Profile, port: int, **others):
        super().__init__(port, 0, **others)
        self.profile = profile
        self.seen = Counter()
        self.not_offered = set()

    async def _connect(self, reader, writer):
        with suppress(OSError, asyncio.IncompleteReadError):
            broker_reader, broker = await asyncio.open_connection("127.0.0.1", self._target, limit=1 << 26)

            async def forward(request):
                broker.write(struct.pack(">i", len(request)) + request)
                response = (await read_frame(broker_reader))[4:]
                if struct.unpack_from(">h", request)[0] not in (PRODUCE, FETCH):
                    for theirs, ours in self._replaced.items():
                        old, new = (b"127.0.0.1" + struct.pack(">i", port) for port in (theirs, ours))
                        response = response.replace(old, new)
                return response

            try:
                while True:
                    frame = await read_frame(reader)
                    request = frame[4:]
                    key, version = struct.unpack_from(">hh", request)
                    name = API_NAMES.get(key, "")
                    self.seen[name] += 1
                    highest = self.profile.versions.get(name, version)
                    if name != "ApiVersions" and (highest is None or version > highest):
                        self.not_offered.add((name, version))
                        return
                    if key == PRODUCE and acks_of(frame) == 0:
                        broker.write(frame)
                        continue
                    response = await self.respond(name, version, request, forward)
                    writer.write(struct.pack(">i", len(response)) + response)
            finally:
                broker.transport.abort()

    async def respond(self, name, version, request, forward):
        """Return the response to a request. `forward` asks the broker. Messages have their headers, but no size."""
        if name in _WITH_SETTINGS:
            return await self._apply_limits(name, version, request, forward)
        response = await forward(request)
        if name != "ApiVersions" or response[4:6] != b"\0\0" or not self.profile.versions:
            return response
        codec = Codec("ApiVersionsResponse", version)
        offered = codec.decode(response[4:])
        entries = []
        for entry in offered["ApiKeys"]:
            highest = self.profile.versions.get(API_NAMES.get(entry["ApiKey"], ""), entry["MaxVersion"])
            if highest is not None:
                entries.append({**entry, "MaxVersion": min(highest, entry["MaxVersion"])})
        return response[:4] + codec.encode({**offered, "ApiKeys": entries})

    async def _apply_limits(self, name, version, request, forward):
        """Forward the topics that the profile accepts, without ignored settings, and reject the others."""
        asked, results, name_field = _WITH_SETTINGS[name]
        requests, responses = Codec(f"{name}Request", version), Codec(f"{name}Response", version)
        body_at = 10 + max(struct.unpack_from(">h", request, 8)[0], 0) + requests.is_flexible
        body = requests.decode(request[body_at:])
        accepted, rejections = [], []
        for topic in body[asked]:
            if topic.get("ResourceType", _TOPIC) != _TOPIC:
                accepted.append(topic)
            elif objection := await self._objection(topic, topic[name_field].decode(), is_new=name == "CreateTopics"):
                (result,) = responses.respond({asked: [topic]}, Code.POLICY_VIOLATION)[results]
                rejections.append({**result, "ErrorMessage": objection.encode()})
            else:
                kept = [entry for entry in topic["Configs"] if not self.profile.ignores(entry["Name"].decode())]
                accepted.append({**topic, "Configs": kept})
        response = await forward(request[:body_at] + requests.encode({**body, asked: accepted}))
        head = response[: 4 + responses.is_flexible]
        found = responses.decode(response[len(head) :])
        return head + responses.encode({**found, results: found[results] + rejections})

    async def _objection(self, topic, name, *, is_new):
        profile = self.profile
        if is_new and profile.replication_factor and topic["ReplicationFactor"] not in (-1, profile.replication_factor):
            return f"the replication factor must be {profile.replication_factor}"
        wanted = {entry["Name"].decode(): entry["Value"] and entry["Value"].decode() for entry in topic["Configs"]}
        present = None if is_new else {}
        if not is_new and profile.forbidden_policy_changes and "cleanup.policy" in wanted:
            present = await asyncio.to_thread(self._settings_of, name)
        return next(filter(None, (profile.objection(*setting, present) for setting in wanted.items())), "")

    def _settings_of(self, topic):
        try:
            return topics.settings(f"127.0.0.1:{self._target}", topic)
        except KafkaException:
            return {}  # The broker responds with the same error.


@contextmanager
def limited(cluster: KafkaCluster, profile: Profile, kind: type[ProfileProxy] = ProfileProxy) -> Iterator[str]:
    """Provide the bootstrap servers at which a cluster has the limits of a profile."""
    own = {node.port: ports.free_port() for node in cluster.nodes}
    with ExitStack() as stack:
        proxies = [stack.enter_context(kind(profile, port, own_port=own[port], others=own)) for port in own]
        yield ",".join(proxy.bootstrap_servers for proxy in proxies)
    assert not any(proxy.not_offered for proxy in proxies), [proxy.not_offered for proxy in proxies]
