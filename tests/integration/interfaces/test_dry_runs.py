"""A dry run fails as the real command does, or says what it has not checked."""

from collections.abc import Callable
from pathlib import Path

import pytest

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import topics
from tests.support.engine import EngineProcess

StartEngine = Callable[..., EngineProcess]

_DRY_RUN = "Dry run: nothing was changed."


def _refused_alike(engine: EngineProcess, *arguments: str, reason: str) -> None:
    dry, real = engine.run(*arguments, "--dry-run", code=1), engine.run(*arguments, code=1)
    assert reason in dry.stderr
    assert dry.stderr == real.stderr


def test_addresses_and_cluster_ids(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    engine, source = start_engine(), source_cluster.bootstrap_servers
    create, update = (("link", verb, "link", "--remote-bootstrap-server") for verb in ("create", "update"))
    _refused_alike(engine, *create, source, "--remote-cluster", "another", reason="another")
    _refused_alike(engine, *create, destination_cluster.bootstrap_servers, reason="is the local cluster")
    printed = engine.run(*create, source, "--dry-run")
    assert f"{_DRY_RUN} The remote cluster accepted the connection. Permissions were not checked." in printed.stderr
    assert source_cluster.cluster_id in printed.stdout
    assert not engine.links.ListLinks(v1.ListLinksRequest(), timeout=30).links

    engine.run(*create, source)
    _refused_alike(engine, *update, destination_cluster.bootstrap_servers, reason=source_cluster.cluster_id)
    printed = engine.run("link", "update", "link", "--config", "acl.sync.ms=9000", "--dry-run")
    assert f"{_DRY_RUN} The remote cluster was not contacted" in printed.stderr
    assert "would be refused" in engine.run("link", "check", "link", "--remote-bootstrap-server", source).stderr

    mirror = ("mirror", "create", topic_name, "--link", "link")
    _refused_alike(engine, *mirror, reason=topic_name)
    topics.create(source, topic_name)
    assert f"{_DRY_RUN} The source topic was found." in engine.run(*mirror, "--dry-run").stderr


@pytest.mark.nightly
def test_passwords_roles_and_an_unreachable_cluster(
    secured_clusters: tuple[KafkaCluster, KafkaCluster],
    start_engine: StartEngine,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    tokens = [{"name": role, "role": role, "sha256": hash_of(f"{role}-token")} for role in ("viewer", "admin")]
    engine = start_engine(settings={"api": {"tokens": tokens}}, token="admin-token")  # noqa: S106 - only for this engine
    monkeypatch.setenv("CLUSTERLINK_TOKEN", "admin-token")
    right, wrong = tmp_path / "right", tmp_path / "wrong"
    right.write_text("s")
    wrong.write_text("wrong")
    sasl = ("--config", "security.protocol=SASL_PLAINTEXT,sasl.mechanism=SCRAM-SHA-256", "--username", "alice")
    create = ("link", "create", "link", *sasl, "--remote-bootstrap-server", secured_clusters[0].sasl_bootstrap_servers)
    nowhere = f"127.0.0.1:{ports.free_port()}"
    _refused_alike(engine, *create, "--password-file", str(wrong), reason="alice")
    _refused_alike(engine, "link", "create", "link", "--remote-bootstrap-server", nowhere, reason=nowhere)
    engine.run(*create, "--password-file", str(right))
    _refused_alike(engine, "link", "update", "link", "--password-file", str(wrong), reason="alice")
    assert "were not checked" in engine.run("link", "check", "link", "--password-file", str(wrong)).stderr

    # Programs rely on `validate_only` without a connection, and viewers must not choose where the engine connects to.
    link = v1.Link(name="other", remote_cluster=v1.RemoteCluster(bootstrap_servers=[nowhere]))
    assert not engine.links.CreateLink(v1.CreateLinkRequest(link=link, validate_only=True), timeout=30).validation_note
    monkeypatch.setenv("CLUSTERLINK_TOKEN", "viewer-token")
    printed = engine.run("link", "create", "other", "--remote-bootstrap-server", nowhere, "--dry-run")
    assert "was not contacted, because that needs the role admin" in printed.stderr
