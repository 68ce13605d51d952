"""Warnings about missing requirements of a new link during plan. An engine in memory reports them."""

import grpc
import pytest

from clusterlink_proto import v1
from tests.acceptance.terraform import Terraform
from tests.support.fake_engine import FakeEngine, Fault

pytestmark = pytest.mark.change


LINK = "clusterlink_link.x"
CONFIG = """
resource "clusterlink_link" "x" {
  name           = "a"
  remote_cluster = { bootstrap_servers = ["127.0.0.1:29092"] }
}
"""


def missing(check: str, *, required: bool = False) -> v1.LinkCheck:
    return v1.LinkCheck(
        check=check,
        side=v1.LINK_SIDE_REMOTE,
        needed_by="mirroring",
        status=v1.CHECK_STATUS_MISSING,
        detail="why-not",
        command="kafka-acls.sh --add",
        required=required,
    )


def test_missing_requirements_are_warnings(terraform: Terraform, fake_engine: FakeEngine) -> None:
    fake_engine.checks = [missing("advertised brokers", required=True), missing("READ on source topics")]
    terraform.write(CONFIG)
    planned = terraform.plan()
    assert planned.actions == {LINK: "create"}
    for words in (
        "Link cannot be created yet",
        "advertised brokers",
        "why-not",
        "Some features of this link will not work yet",
        "kafka-acls.sh --add",
    ):
        assert words in planned.output
    terraform.apply()
    asked = fake_engine.calls.count("CheckNewLink")
    terraform.expect_no_changes()
    assert fake_engine.calls.count("CheckNewLink") == asked  # the provider does not check a link that exists


def test_a_wrong_cluster_is_an_error(terraform: Terraform, fake_engine: FakeEngine) -> None:
    fake_engine.checks = [missing("cluster id", required=True)]
    fake_engine.checks[0].code = "CLUSTER_ID"
    terraform.write(CONFIG)
    assert terraform.plan().error("Wrong remote cluster", "why-not")


@pytest.mark.parametrize(
    "code", [grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.UNAVAILABLE]
)
def test_a_link_that_cannot_be_checked_is_planned(
    terraform: Terraform, fake_engine: FakeEngine, code: grpc.StatusCode
) -> None:
    fake_engine.inject("CheckNewLink", Fault(code))
    terraform.write(CONFIG)
    planned = terraform.plan()
    assert planned.actions == {LINK: "create"}
    assert "Link not checked" in planned.output
