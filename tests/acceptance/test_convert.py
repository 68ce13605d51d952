"""Terraform accepts what `clusterlink convert` prints, and the result replaces a running MirrorMaker 2."""

import json
from itertools import product
from pathlib import Path

import pytest

from benchmarks.clusters import Endpoints
from benchmarks.contenders.mirror_maker import mirror_maker
from clusterlink_engine.convert import hcl
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.engine import Engine
from tests.acceptance.terraform import Terraform
from tests.support import aging, commands, groups, produce, topics
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly

_SAMPLES = Path(__file__).parents[1] / "support" / "conversions"


def _write(terraform: Terraform, configuration: str) -> None:
    (terraform.directory / "main.tf").write_text(configuration)
    terraform.run("init", "-no-color")


@pytest.mark.parametrize("expected", sorted(_SAMPLES.glob("*.tf")), ids=lambda path: path.stem)
def test_the_result_is_formatted_and_valid(terraform_of_fake: Terraform, expected: Path) -> None:
    """The unit tests compare these files with what the command prints."""
    _write(terraform_of_fake, expected.read_text())
    terraform_of_fake.run("fmt", "-check", "-diff")
    assert terraform_of_fake.validate() == []


def test_terraform_reads_every_text_as_it_was_given(terraform_of_fake: Terraform) -> None:
    texts = ["".join(chars) for chars in product('$%{}\\"~', repeat=4)] + ["\n\t\r\x1b\x7f", "ü\u202e😀", "for"]
    value = {"list": texts, "map": {text: text for text in texts}}
    _write(terraform_of_fake, hcl.block('output "texts"', {"value": value}) + "\n")
    terraform_of_fake.run("fmt", "-check", "-diff")
    terraform_of_fake.apply()
    assert json.loads(terraform_of_fake.run("output", "-json", "texts").output) == value


def test_the_result_replaces_a_running_mirror_maker(
    terraform: Terraform,
    engine: Engine,
    client: EngineClient,
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    source, destination = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    copied = ["mm.orders", "mm-pay-eu", "mm.state.internal"]
    skipped = ["mm.orders-test", "mm-pay-asia", "mm.checkpoints.internal", "mm.destination-production.orders"]
    for topic in (*copied, *skipped):
        engine.create_source_topic(topic)
        produce.write(source, topic, produce.varied(90))
        topics.delete_records(source, topic, {0: aging.LOG_END})  # So the offsets of MirrorMaker's copies differ.
    groups.commit(source, "mm-billing", "mm.orders", {0: 42})
    settings = {
        "topics.exclude": ".*-test",
        "replication.policy.class": "org.apache.kafka.connect.mirror.DefaultReplicationPolicy",
        "sync.group.offsets.enabled": True,
        "sync.group.offsets.interval.seconds": 1,
        "groups": "mm-.*",
    }
    directory = tmp_path / "production"
    directory.mkdir()
    prefix = "source-production."

    def local(beginning: str) -> set[str]:
        names = topics.admin(destination).list_topics(timeout=30).topics
        return {name.removeprefix(beginning) for name in names if name.startswith(f"{beginning}mm")}

    def assert_mirrored(beginning: str) -> None:
        wait_until(lambda: local(beginning) == set(copied), "the mirror topics")
        for name in copied:
            assert_becomes_equal(source_cluster, destination_cluster, name, beginning + name)
        wait_until(
            lambda: groups.committed(destination, "mm-billing", f"{beginning}mm.orders", 1) == {0: 42}, "the offset"
        )

    with mirror_maker(settings)(Endpoints(source, destination), [r"mm\..*", "mm-pay-(eu|us)"], directory):
        wait_until(lambda: local(prefix) == set(copied), "MirrorMaker 2 to create its copies")
        wait_until(lambda: topics.log_ends(destination, f"{prefix}mm.orders") == {0: 90}, "its records")
        assert commands.run("convert", str(directory / "mirror-maker.properties")) == 0
        printed = capsys.readouterr().out.replace(
            '"clusterlink" {}', f'"clusterlink" {{ endpoint = "{engine.endpoint}" }}'
        )
        assert engine.endpoint in printed

        # As printed, the link leaves the copies of MirrorMaker 2 alone.
        _write(terraform, printed)
        terraform.apply()
        terraform.expect_no_changes()
        wait_until(lambda: "TOPIC_EXISTS_ERROR" in str(client.list_links()), "the link to report the copies")
        assert topics.log_ends(destination, f"{prefix}mm.orders") == {0: 90}

        # With another prefix, both run side by side.
        beside = Terraform(tmp_path / "beside", tmp_path / "no-plugins", engine.endpoint)
        beside.environment = terraform.environment
        _write(beside, printed.replace(f'"{prefix}"', '"beside."').replace('"source-production-to-', '"beside-to-'))
        beside.apply()
        assert_mirrored("beside.")

    for topic in copied:
        topics.delete(destination, prefix + topic)
    assert_mirrored(prefix)
    terraform.expect_no_changes()
