"""The engine with its default settings, and a link and mirror topics as a user would create them."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from benchmarks import builds
from benchmarks.backlog import Copy, SourceTopic
from benchmarks.clusters import SCRAM, TIMEOUT, Endpoints, Topics
from benchmarks.contenders import Copier
from clusterlink_engine.devkit.engine import EngineApi, EngineProcess
from clusterlink_engine.state.keyring import new_key
from clusterlink_proto import v1
from clusterlink_proto.channel import Tls
from clusterlink_proto.operations.table import Verb

LINK = "benchmark"

_STATE_KEY = new_key()


class MeasuredEngine(EngineProcess):
    """Engine process that runs the compiled modules, or their Python sources, or those of another commit."""

    compiled = True
    commit = ""

    @property
    def command(self) -> list[str]:
        """Command line of the engine."""
        if self.commit:
            return ["env", f"PYTHONPATH={builds.python_path_of(self.commit)}", *super().command]
        return [*builds.command_prefix(compiled=self.compiled), *super().command]


@contextmanager
def engine(
    endpoints: Endpoints,
    topics: Topics,
    directory: Path,
    settings: Mapping[str, Mapping[str, object]] | None = None,
    *,
    compiled: bool = True,
    commit: str = "",
) -> Iterator[int]:
    """Return the copier; see `Copier`. `settings` are additional settings by section."""
    process = describe(endpoints, directory, settings=settings)
    process.compiled, process.commit = compiled, commit
    with process, process.api() as api:
        mirror(api, endpoints, topics)
        yield process.pid


def describe(
    endpoints: Endpoints,
    directory: Path,
    state: str = "",
    settings: Mapping[str, Mapping[str, object]] | None = None,
    tls: Tls | None = None,
) -> MeasuredEngine:
    """Return an engine that is not started yet.

    Args:
        endpoints: Addresses of the clusters.
        directory: Directory for its files.
        state: Name of its state topic; empty for a unique name that is derived from the directory.
        settings: Additional settings by section.
        tls: Settings of its clients, if its API has TLS.
    """
    local: dict[str, object] = {}
    if endpoints.ca_pem:
        local = {"security_protocol": endpoints.protocol, "tls": {"ca_pem": endpoints.ca_pem}}
    if endpoints.scram:
        local["sasl"] = {"mechanism": SCRAM, "username": endpoints.scram[0], "password": endpoints.scram[1]}
    sections: dict[str, Mapping[str, object]] = {
        "local_cluster": local,
        "state": {"topic": state or f"_state-{directory.name}", **({"key": _STATE_KEY} if endpoints.scram else {})},
        **(settings or {}),
    }
    return MeasuredEngine(endpoints.destination, directory, settings=sections, tls=tls)


def first_copy(source: SourceTopic, endpoints: Endpoints, config: Mapping[str, str] | None = None) -> Copy:
    """Measure a running engine from the creation of the mirror topic on. Its link has the properties `config`."""
    with linked(endpoints, source.pair.new_directory(), config) as (api, pid):

        @contextmanager
        def copier(_: Endpoints, topics: Topics, __: Path) -> Iterator[int]:
            create_mirrors(api, topics)
            yield pid

        return source.copy(copier, endpoints, is_whole=True, running=pid)


@contextmanager
def resident(endpoints: Endpoints, directory: Path) -> Iterator[Copier]:
    """Run one engine for many copies, and yield its copier. The mirror topics end with each copy."""
    with linked(endpoints, directory) as (api, pid):

        @contextmanager
        def copier(_: Endpoints, topics: Topics, __: Path) -> Iterator[int]:
            create_mirrors(api, topics)
            yield pid
            for topic in topics:
                api.change(Verb.DELETE, topic, timeout=TIMEOUT, topic_disposal=v1.TOPIC_DISPOSAL_KEEP_TOPIC)

        yield copier


@contextmanager
def linked(
    endpoints: Endpoints, directory: Path, config: Mapping[str, str] | None = None
) -> Iterator[tuple[EngineApi, int]]:
    """Run an engine with a link that has these properties, and yield its API and its pid."""
    with describe(endpoints, directory) as process, process.api() as api:
        mirror(api, endpoints, {}, config)
        yield api, process.pid


def mirror(api: EngineApi, endpoints: Endpoints, topics: Topics, config: Mapping[str, str] | None = None) -> None:
    """Create a link to the source with these properties, and mirror topics."""
    remote = v1.RemoteCluster(bootstrap_servers=endpoints.source.split(","))
    if endpoints.ca_pem:
        remote.security_protocol = endpoints.protocol
        remote.tls.ca_pem = endpoints.ca_pem
    if endpoints.scram:
        remote.sasl.mechanism = SCRAM
        remote.sasl.username, remote.sasl.password = endpoints.scram
    link = v1.Link(name=LINK, mode=v1.LINK_MODE_DESTINATION, remote_cluster=remote, config=config)
    api.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=TIMEOUT)
    create_mirrors(api, topics)


def create_mirrors(api: EngineApi, topics: Topics) -> None:
    """Mirror topics on the link."""
    for topic in topics:
        wanted = v1.MirrorTopic(link=LINK, source_topic=topic)
        api.mirror_topics.CreateMirrorTopic(v1.CreateMirrorTopicRequest(mirror_topic=wanted), timeout=TIMEOUT)
