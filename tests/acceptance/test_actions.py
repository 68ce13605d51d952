"""The actions with a real Terraform, a real engine and real clusters.

Actions need Terraform 1.14. These tests use CLUSTERLINK_TEST_TERRAFORM, or `terraform` if it is new enough.
"""

import json
import re
import secrets
import signal
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.engine import RealEngine
from tests.acceptance.resident import ResidentProvider
from tests.acceptance.terraform import Run, Terraform
from tests.support import aging, produce, reading
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.gate import Gate
from tests.support.stops import stop_mirror_topic
from tests.support.waiting import MAX_WAIT, wait_until

_EXAMPLES = Path(__file__).resolve().parents[2] / "examples"
_TOPICS = ("orders", "trades")


@pytest.fixture
def terraform(tmp_path: Path, engine: RealEngine, resident: ResidentProvider, binary: str) -> Terraform:
    """Provide Terraform with a link whose mirror topics it does not manage."""
    _mirror(engine)
    return Terraform(tmp_path / "work", tmp_path / "no-plugins", engine.endpoint, resident.reattach, binary)


def _mirror(engine: RealEngine) -> None:
    for name in _TOPICS:
        engine.create_source_topic(name)
        produce.write(engine.remote_bootstrap, name, produce.varied(50, 1))
    remote = v1.RemoteCluster(bootstrap_servers=[engine.remote_bootstrap])
    client = EngineClient(engine.endpoint)
    client.create_link(
        v1.Link(name="home", mode=v1.LINK_MODE_BIDIRECTIONAL, remote_cluster=remote), token="", seconds=60
    )
    for name in _TOPICS:
        client.create_mirror_topic(v1.MirrorTopic(link="home", source_topic=name), token="", seconds=60)
    wait_until(lambda: states(client) == {"ACTIVE"}, "the mirror topics to be ACTIVE")


def states(client: EngineClient) -> set[str]:
    found = client.list_mirror_topics("home")
    return {v1.MirrorTopicState.Name(topic.state).removeprefix("MIRROR_TOPIC_STATE_") for topic in found}


def directions(client: EngineClient) -> set[str]:
    found = client.list_mirror_topics("home")
    return {v1.MirrorDirection.Name(topic.direction).removeprefix("MIRROR_DIRECTION_") for topic in found}


def action(kind: str, name: str = "it", **config: Any) -> str:
    values = "\n".join(f"    {key} = {json.dumps(value)}" for key, value in {"link": "home", **config}.items())
    return f'action "clusterlink_{kind}" "{name}" {{\n  config {{\n{values}\n  }}\n}}\n'


def invoke(terraform: Terraform, kind: str, *, check: bool = True) -> Run:
    return terraform.apply(f"-invoke=action.clusterlink_{kind}.it", check=check)


@contextmanager
def open_transaction(bootstrap: str, topic: str) -> Iterator[None]:
    """Keep a transaction open, so that a reverse has to wait."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": secrets.token_hex(4)})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic, b"open")
    producer.flush(60)
    yield
    producer.abort_transaction(60)


@pytest.mark.change
def test_a_drill(terraform: Terraform, client: EngineClient, engine: RealEngine) -> None:
    """Check, compare, reverse there and back, fail over and restore, each one twice."""
    terraform.write(
        action("check_link")
        + action("verify", at_rest=True)
        + action("reverse", direction="LOCAL_TO_REMOTE")
        + action("reverse", "back", direction="REMOTE_TO_LOCAL")
        + action("failover")
        + action("truncate_and_restore", direction="LOCAL_TO_REMOTE", mirror_topics=_TOPICS)
    )
    assert "requirements of the link home met" in invoke(terraform, "check_link").output
    assert "2 of 2 mirror topics compared" in invoke(terraform, "verify").output
    for _ in range(2):
        reversed_ = invoke(terraform, "reverse").output
        assert directions(client) == {"LOCAL_TO_REMOTE"}
    assert "Reverse has nothing to do" in reversed_
    terraform.apply("-invoke=action.clusterlink_reverse.back")
    assert directions(client) == {"REMOTE_TO_LOCAL"}
    assert "No records are missing as of" in invoke(terraform, "failover").output
    invoke(terraform, "failover")
    assert states(client) == {"STOPPED"}
    produce.write(engine.remote_bootstrap, "orders", produce.varied(3, 1))
    plan = terraform.plan("-invoke=action.clusterlink_truncate_and_restore.it")
    (warning,) = [item["detail"] for item in plan.diagnostics("warning") if "Restore of 2" in item["summary"]]
    lost = re.search(r"(\d+) records that only the remote cluster has", warning)
    assert lost is not None
    assert int(lost[1]) >= 3
    for _ in range(2):
        invoke(terraform, "truncate_and_restore")
        assert (states(client), directions(client)) == ({"ACTIVE"}, {"LOCAL_TO_REMOTE"})
    assert "2 of 2 mirror topics compared" in invoke(terraform, "verify").output
    terraform.expect_no_changes()


@pytest.mark.nightly
def test_a_declared_drill_and_a_replay(terraform: Terraform, client: EngineClient, engine: RealEngine) -> None:
    others = ("failback", "undo_failover", "replay", "verify")
    terraform.write(action("failover", "drill", drill=True) + action("failover") + "".join(map(action, others)))
    terraform.apply("-invoke=action.clusterlink_failover.drill")
    produce.write(engine.local_bootstrap, "orders", produce.varied(5, 1))
    refused = invoke(terraform, "failback", check=False)
    assert "drill" in refused.output
    assert states(client) == {"STOPPED"}
    invoke(terraform, "undo_failover")
    assert "2 of 2 mirror topics compared" in invoke(terraform, "verify").output

    invoke(terraform, "failover")
    produce.write(engine.remote_bootstrap, "trades", produce.varied(3, 1))
    wait_until(lambda: not invoke(terraform, "failback", check=False).code, "the producer to count as stopped")
    replayed = invoke(terraform, "replay").output
    assert r"3 records are appended to \"trades\"" in replayed
    assert "1 of 1 mirror topic replayed" in replayed


@pytest.mark.nightly
def test_a_promote_with_a_block_and_a_restore_that_sets_aside(
    terraform: Terraform, client: EngineClient, engine: RealEngine
) -> None:
    terraform.write(
        action("promote", together=True, quiet_for="1s", block_producers=True)
        + action("unblock_producers")
        + action("truncate_and_restore", direction="LOCAL_TO_REMOTE", all=True)
        + action("replay")
    )
    assert "2 of 2 mirror topics promoted" in invoke(terraform, "promote").output
    assert "Promote has nothing to do" in invoke(terraform, "promote").output
    assert [topic.producers_blocked for topic in client.list_mirror_topics()] == [True, True]
    assert "2 of 2 mirror topics unblocked" in invoke(terraform, "unblock_producers").output
    produce.write(engine.remote_bootstrap, "orders", [produce.Record(b"key", b"late" * 100)])
    assert "has 1 record that only the remote cluster has" in invoke(terraform, "truncate_and_restore").output
    assert r"1 record is appended to \"orders\"" in invoke(terraform, "replay").output
    assert reading.keys_and_values(engine.local_bootstrap, "orders")[-1][-1] == b"late" * 100
    assert (states(client), directions(client)) == ({"ACTIVE"}, {"LOCAL_TO_REMOTE"})
    assert "Restore has nothing to do" in invoke(terraform, "truncate_and_restore").output


@pytest.mark.nightly
def test_a_promote_waits_for_a_mirror_topic_that_is_seeded(
    terraform: Terraform, client: EngineClient, engine: RealEngine
) -> None:
    engine.create_source_topic("new")
    terraform.write(action("promote", together=True))
    client.create_mirror_topic(v1.MirrorTopic(link="home", source_topic="new"), token="", seconds=60)
    assert "3 of 3 mirror topics promoted" in invoke(terraform, "promote").output


@pytest.mark.nightly
def test_the_loss_is_shown_before_the_question(terraform: Terraform, client: EngineClient) -> None:
    terraform.write(action("failover"))
    command = [terraform.binary, "apply", "-no-color", "-invoke=action.clusterlink_failover.it"]
    asked = subprocess.run(
        command,
        cwd=terraform.directory,
        env=terraform.environment,
        input="no\n",
        capture_output=True,
        text=True,
        check=False,
    )
    assert "No records are missing" in asked.stdout.partition("Enter a value")[0].replace("\n", " ")
    assert "Apply cancelled" in asked.stdout + asked.stderr
    assert states(client) == {"ACTIVE"}


@pytest.mark.nightly
def test_triggers(terraform: Terraform, client: EngineClient, engine: RealEngine) -> None:
    """An action runs with a change of a resource, and a difference prevents that change."""
    trigger = (
        'resource "terraform_data" "release" {\n  input = "%s"\n  lifecycle {\n    action_trigger {\n'
        "      events = [before_create, before_update]\n      actions = [action.clusterlink_verify.it]\n    }\n  }\n}\n"
    )
    terraform.write(action("verify") + trigger % "1")
    assert "2 of 2 mirror topics compared" in terraform.apply().output
    terraform.expect_no_changes()
    engine.fail_mirror_topic("trades")
    terraform.write(action("verify") + trigger % "2")
    failed = terraform.apply(check=False)
    assert failed.code == 1
    assert "trades, partition 0" in failed.error("difference found")["detail"]
    assert terraform.state["terraform_data.release"]["input"] == {"type": "string", "value": "1"}


@pytest.mark.nightly
def test_interrupt(terraform: Terraform, client: EngineClient, engine: RealEngine) -> None:
    """The first interrupt ends the action. The engine continues the reverse, and so does the next run."""
    terraform.write(action("reverse", direction="LOCAL_TO_REMOTE", timeout="5m"))
    with open_transaction(engine.remote_bootstrap, "orders"):
        process = terraform.start("apply", "-json", "-auto-approve", "-invoke=action.clusterlink_reverse.it")
        wait_until(lambda: "PENDING_SYNCHRONIZE" in states(client), "the reverse to wait")
        # Terraform can crash if it is interrupted while it prints progress. After this line, nothing changes.
        assert any("action_progress" in line and "transaction" in line for line in process.stdout)
        process.send_signal(signal.SIGINT)
        result = terraform.finish(process)
        assert result.code == 1, result.output
        assert "before it was interrupted" in result.error("Reverse is not complete")["detail"]
    invoke(terraform, "reverse")
    assert directions(client) == {"LOCAL_TO_REMOTE"}


@pytest.fixture
def own_engine(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: Callable[..., EngineProcess]
) -> Iterator[tuple[EngineProcess, RealEngine]]:
    """Provide an engine that the test may kill, with two mirror topics."""
    process = start_engine()
    engine = RealEngine(process.endpoint, destination_cluster.bootstrap_servers, source_cluster.bootstrap_servers)
    _mirror(engine)
    yield process, engine
    engine.clean_up()


# Each action, the call of the engine that it consists of, and its configuration.
_ACTIONS: dict[str, tuple[str, dict[str, Any]]] = {
    "reverse": ("StartOperation", {"direction": "LOCAL_TO_REMOTE"}),
    "truncate_and_restore": ("StartOperation", {"direction": "LOCAL_TO_REMOTE", "mirror_topics": _TOPICS}),
    "failover": ("StartOperation", {}),
    "promote": ("StartOperation", {"together": True}),
    "verify": ("VerifyMirrorTopics", {}),
    "check_link": ("CheckLink", {}),
}


@pytest.mark.nightly
@pytest.mark.parametrize("fault", ["interrupted", "engine killed"])
@pytest.mark.parametrize("kind", _ACTIONS)
def test_each_action_in_the_middle(
    tmp_path: Path,
    own_engine: tuple[EngineProcess, RealEngine],
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    resident: ResidentProvider,
    binary: str,
    monkeypatch: pytest.MonkeyPatch,
    kind: str,
    fault: str,
) -> None:
    """It is interrupted, or its engine is killed and the response is lost, and then it is run twice."""
    process, engine = own_engine
    client = EngineClient(engine.endpoint)
    call, config = _ACTIONS[kind]
    if kind == "truncate_and_restore":
        for name in _TOPICS:
            stop_mirror_topic(client, name, "home", v1.MIRROR_TOPIC_STOP_FAILOVER, seconds=60)
        wait_until(lambda: states(client) == {"STOPPED"}, "the failover")
    stopped, ended = threading.Event(), threading.Event()
    stop = EngineClient.stop

    def noticed(of: EngineClient) -> None:
        stop(of)
        stopped.set()

    monkeypatch.setattr(EngineClient, "stop", noticed)
    with Gate(engine.endpoint) as gate:
        terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", gate.endpoint, resident.reattach, binary)
        terraform.write(action(kind, **config))
        running = terraform.start("apply", "-json", "-auto-approve", f"-invoke=action.clusterlink_{kind}.it")

        def interrupt() -> bool:
            running.send_signal(signal.SIGINT)
            # A check is one call, so that it would be complete.
            return (ended if kind == "check_link" else stopped).wait(MAX_WAIT)

        def kill() -> bool:
            process.kill()
            process.start()
            return False

        gate.once(call, interrupt if fault == "interrupted" else kill)
        result = terraform.finish(running)
        ended.set()
        assert gate.is_passed
        if fault == "interrupted":
            assert result.code == 1, result.output
            result.error("interrupted")
        else:
            assert result.code == 0, result.output
        for _ in range(2):
            invoke(terraform, kind)
    is_turned = kind in ("reverse", "truncate_and_restore")
    assert directions(client) == {"LOCAL_TO_REMOTE" if is_turned else "REMOTE_TO_LOCAL"}
    is_stopped = kind in ("failover", "promote")
    assert states(client) == {"STOPPED" if is_stopped else "ACTIVE"}
    source, mirror = (destination_cluster, source_cluster) if is_turned else (source_cluster, destination_cluster)
    # The former source is kept, and has an aborted record in its past.
    own_until = {0: aging.LOG_END} if is_turned else None
    for name in () if is_stopped else _TOPICS:
        assert_becomes_equal(source, mirror, name, raw=False, own_until=own_until)


@pytest.mark.nightly
@pytest.mark.parametrize("file", sorted((_EXAMPLES / "actions").glob("*/*.tf")), ids=lambda path: f"{path.parent.name}")
def test_examples_are_valid(tmp_path: Path, resident: ResidentProvider, binary: str, file: Path) -> None:
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", "127.0.0.1:1", resident.reattach, binary)
    terraform.write(file.read_text(), provider="")
    assert json.loads(terraform.run("validate", "-json", check=False).output)["diagnostics"] == []
