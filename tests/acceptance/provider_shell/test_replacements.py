"""Replacements that Terraform forces, which the provider sees only as a second create, and destroy after drift."""

import pytest

from clusterlink_proto import v1
from tests.acceptance.message_scenes import link, mirror
from tests.acceptance.terraform import Terraform
from tests.support.fake_engine import FakeEngine

pytestmark = pytest.mark.change


LINK, ORDERS = "clusterlink_link.x", "clusterlink_mirror_topic.orders"
DELETED = 'deleted_on_destroy = "the topic orders on the local cluster"'


def apply(terraform: Terraform, engine: FakeEngine, extra: str = "") -> None:
    engine.create_source_topic("orders")
    terraform.write(link() + mirror(extra, link_name=f"{LINK}.name"))
    terraform.apply()


def printed_plan(terraform: Terraform, *options: str) -> str:
    return " ".join(terraform.run("plan", "-no-color", "-input=false", *options).output.split())


def test_each_plan_that_deletes_a_topic_says_so(terraform: Terraform, fake_engine: FakeEngine) -> None:
    disposal, warning = (
        'on_destroy = "DELETE_TOPIC"',
        "deletes the topic orders on the local cluster (id local-cluster)",
    )
    apply(terraform, fake_engine, disposal)
    assert DELETED in printed_plan(terraform, f"-replace={ORDERS}")
    assert warning in printed_plan(terraform, "-destroy")
    fake_engine.create_source_topic("users")
    for rest in ("", mirror(disposal, topic="users")):
        terraform.write(link() + rest)
        assert warning in printed_plan(terraform)
    terraform.write(link() + mirror(disposal))
    terraform.run("taint", ORDERS)
    assert warning in printed_plan(terraform)


@pytest.mark.nightly
def test_a_plan_that_keeps_the_topic_does_not_speak_of_deleting(terraform: Terraform, fake_engine: FakeEngine) -> None:
    apply(terraform, fake_engine)
    assert "delete" not in printed_plan(terraform, f"-replace={ORDERS}")


def test_replacing_a_link_names_the_trigger(terraform: Terraform, fake_engine: FakeEngine) -> None:
    apply(terraform, fake_engine)
    refused = terraform.apply(f"-replace={LINK}", check=False)
    (warning,) = [one for one in refused.diagnostics("warning") if one["address"] == ORDERS]
    assert "replace_triggered_by" in warning["detail"]
    refused.error("LINK_HAS_MIRROR_TOPICS", "replace_triggered_by")
    terraform.write(link() + mirror(f"lifecycle {{ replace_triggered_by = [{LINK}.link_id] }}"))
    assert terraform.apply(f"-replace={LINK}").actions == {LINK: "replace", ORDERS: "replace"}


def test_a_reversed_mirror_topic_is_only_replaced_on_request(terraform: Terraform, fake_engine: FakeEngine) -> None:
    apply(terraform, fake_engine, f"lifecycle {{ replace_triggered_by = [{LINK}] }}")
    fake_engine.topics["orders"].direction = v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
    assert terraform.plan(f"-replace={ORDERS}").actions == {ORDERS: "replace"}
    fake_engine.links["from-primary"].config["request.timeout.ms"] = "1"
    terraform.plan().error("Replacement would prevent a failback", "link_id")
    terraform.run("taint", ORDERS)
    terraform.plan().error("Replacement would prevent a failback", "untaint")


def test_destroy_works_although_the_plan_fails(shell_terraform: Terraform, fake_engine: FakeEngine) -> None:
    apply(shell_terraform, fake_engine)
    fake_engine.links["from-primary"].mode = v1.LINK_MODE_BIDIRECTIONAL
    shell_terraform.plan().error("Apply would undo a change from outside")
    shell_terraform.destroy()
    assert (fake_engine.links, fake_engine.topics) == ({}, {})


@pytest.mark.nightly
def test_destroy_without_a_refresh_needs_no_command_line(terraform: Terraform, fake_engine: FakeEngine) -> None:
    """Terraform does not start this provider, so it is not its parent."""
    apply(terraform, fake_engine)
    fake_engine.links["from-primary"].mode = v1.LINK_MODE_BIDIRECTIONAL
    terraform.refresh()
    terraform.apply("-destroy", "-refresh=false")
    assert (fake_engine.links, fake_engine.topics) == ({}, {})
