"""Mirror topics that were reversed or restored without Terraform.

Terraform shows them, and never stops them again.
"""

from collections.abc import Callable, Iterator

import pytest

from clusterlink_engine.devkit.engine import EngineApi
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb
from tests.acceptance.terraform import Run, Terraform, blamed
from tests.support.fake_engine import FakeEngine

pytestmark = pytest.mark.change


LINK = "clusterlink_link.x"
ORDERS = "clusterlink_mirror_topic.o"


def config(status: str = "ACTIVE", extra: str = "") -> str:
    return f"""
resource "clusterlink_link" "x" {{
  name           = "a"
  mode           = "BIDIRECTIONAL"
  remote_cluster = {{ bootstrap_servers = ["127.0.0.1:29092"] }}
}}
resource "clusterlink_mirror_topic" "o" {{
  link         = clusterlink_link.x.name
  source_topic = "orders"
  status       = "{status}"
  {extra}
}}
"""


class Operator:
    """An operator who uses the API without Terraform, and waits for each command."""

    def __init__(self, api: EngineApi) -> None:
        self._api = api

    def fail_over(self) -> None:
        self._api.change(Verb.FAILOVER, "orders")
        self._wait_until(lambda topic: topic.state == v1.MIRROR_TOPIC_STATE_STOPPED)

    def restore(self) -> None:
        self._api.change(Verb.RESTORE, "orders")
        self._wait_until(lambda topic: topic.state == v1.MIRROR_TOPIC_STATE_ACTIVE)

    def reverse(self, *, paused: bool = False, back: bool = False) -> None:
        direction = v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL if back else v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
        self._api.change(Verb.REVERSE_AND_PAUSE if paused else Verb.REVERSE_AND_START, "orders", direction=direction)
        self._wait_until(lambda topic: not topic.stop)

    def _wait_until(self, is_done: Callable[[v1.MirrorTopic], bool]) -> None:
        # Each read completes one step.
        assert any(is_done(self._read()) for _ in range(5))

    def _read(self) -> v1.MirrorTopic:
        response: v1.MirrorTopic = self._api.mirror_topics.GetMirrorTopic(v1.GetMirrorTopicRequest(name="orders"))
        return response


@pytest.fixture
def operator(fake_engine: FakeEngine) -> Iterator[Operator]:
    with EngineApi(fake_engine.endpoint) as api:
        yield Operator(api)


@pytest.fixture
def applied(terraform: Terraform, fake_engine: FakeEngine) -> Terraform:
    """Provide a bidirectional link with a mirror topic, applied."""
    fake_engine.create_source_topic("orders")
    terraform.step(config(), {LINK: "create", ORDERS: "create"})
    assert terraform.state[ORDERS]["direction"] == "REMOTE_TO_LOCAL"
    return terraform


def refuses_to_stop(terraform: Terraform, engine: FakeEngine) -> None:
    """Check that plan and apply fail with the line to write, and that the engine gets no request."""
    calls = engine.count(Verb.FAILOVER)
    planned = terraform.plan()
    assert planned.code == 1
    error = planned.error("Mirror topic was reversed", '\n    status = "ACTIVE"\n')
    assert blamed(error).startswith("status")
    refused = terraform.apply(check=False)
    assert refused.code == 1
    assert refused.error("Mirror topic was reversed")["detail"] == error["detail"]
    assert engine.count(Verb.FAILOVER) == calls


def warning_of(run: Run) -> str:
    (warning,) = run.diagnostics("warning")
    return f"{warning['summary']}: {warning['detail']}"


def test_old_status_does_not_stop_a_restored_mirror_topic(
    applied: Terraform, fake_engine: FakeEngine, operator: Operator
) -> None:
    applied.step(config("FAILED_OVER"), {ORDERS: "update"})
    operator.restore()
    refuses_to_stop(applied, fake_engine)
    # Neither a refused apply nor a plan may count as a new request.
    applied.run("apply", "-refresh-only", "-auto-approve")
    assert (applied.state[ORDERS]["status"], applied.state[ORDERS]["direction"]) == ("ACTIVE", "LOCAL_TO_REMOTE")
    refuses_to_stop(applied, fake_engine)
    operator.reverse(back=True)
    refuses_to_stop(applied, fake_engine)
    applied.refresh()
    assert (applied.state[ORDERS]["status"], applied.state[ORDERS]["direction"]) == ("ACTIVE", "REMOTE_TO_LOCAL")

    applied.write(config())
    planned = applied.plan()
    assert (planned.code, planned.actions) == (2, {ORDERS: "update"})
    assert "Apply records this" in warning_of(planned)
    applied.apply()
    applied.expect_no_changes()
    applied.write(config("FAILED_OVER"))
    assert "Terraform cannot undo this" in warning_of(applied.plan())
    applied.step(config("FAILED_OVER"), {ORDERS: "update"})
    assert fake_engine.topics["orders"].stop == v1.MIRROR_TOPIC_STOP_FAILOVER
    operator.restore()
    refuses_to_stop(applied, fake_engine)


def test_other_stop_status_is_a_new_request(applied: Terraform, fake_engine: FakeEngine, operator: Operator) -> None:
    applied.step(config("FAILED_OVER"), {ORDERS: "update"})
    operator.restore()
    applied.write(config("PROMOTED"))
    assert "on the remote cluster becomes a normal topic" in warning_of(applied.plan())
    applied.step(config("PROMOTED"), {ORDERS: "update"})
    assert fake_engine.topics["orders"].stop == v1.MIRROR_TOPIC_STOP_PROMOTE


def test_status_that_matches_an_operators_stop_is_not_a_new_request(
    applied: Terraform, fake_engine: FakeEngine, operator: Operator
) -> None:
    operator.fail_over()
    applied.step(config("FAILED_OVER"), {})
    operator.restore()
    refuses_to_stop(applied, fake_engine)


@pytest.mark.parametrize("is_back", [False, pytest.param(True, marks=pytest.mark.nightly)])
def test_status_that_was_never_applied_does_not_stop_a_restored_mirror_topic(
    applied: Terraform, fake_engine: FakeEngine, operator: Operator, is_back: bool
) -> None:
    applied.write(config("FAILED_OVER"))
    applied.run("plan", "-out=early.tfplan", "-input=false")
    operator.fail_over()
    operator.restore()
    if is_back:
        operator.reverse(back=True)
    refuses_to_stop(applied, fake_engine)
    applied.run("apply", "-json", "early.tfplan", check=False).error("Mirror topic was reversed")
    assert fake_engine.count(Verb.FAILOVER) == 1


def test_a_cancelled_promote_is_asked_for_again(applied: Terraform, fake_engine: FakeEngine) -> None:
    fake_engine.waits_for = "1 offset is missing in 1 partition"
    applied.write(config("PROMOTED", 'timeouts = { update = "1s" }'))
    assert fake_engine.waits_for in applied.apply(check=False).error("not stopped yet")["detail"]
    applied.run("apply", "-refresh-only", "-auto-approve")
    with EngineApi(fake_engine.endpoint) as api:
        api.change(Verb.CANCEL, "orders")
    fake_engine.waits_for = ""
    applied.step(config("PROMOTED"), {ORDERS: "update"})
    assert fake_engine.topics["orders"].stop == v1.MIRROR_TOPIC_STOP_PROMOTE


def test_replaced_mirror_topic_has_no_stop_history(applied: Terraform, operator: Operator) -> None:
    operator.fail_over()
    applied.apply("-refresh-only")
    operator.restore()
    applied.apply(f"-replace={ORDERS}")
    applied.expect_no_changes()


def test_reversed_direction_causes_no_change(applied: Terraform, fake_engine: FakeEngine, operator: Operator) -> None:
    applied.step(config(extra="replication_factor = 1"), {})
    operator.reverse()
    # The topic on the other cluster has its own value.
    fake_engine.topics["orders"].replication_factor = 3
    fake_engine.topics["orders"].source_topic_id = "another"
    applied.expect_no_changes()
    shown = applied.run("plan", "-refresh-only", "-no-color").output
    assert '~ direction = "REMOTE_TO_LOCAL" -> "LOCAL_TO_REMOTE"' in " ".join(shown.split())
    applied.step(config("PAUSED", extra="replication_factor = 1"), {ORDERS: "update"})
    assert (applied.state[ORDERS]["status"], applied.state[ORDERS]["direction"]) == ("PAUSED", "LOCAL_TO_REMOTE")
    applied.step(config(extra="replication_factor = 1"), {ORDERS: "update"})
    # The configuration asks for a failover now, in whichever direction.
    applied.write(config("FAILED_OVER", extra="replication_factor = 1"))
    assert "the topic orders on the remote cluster" in warning_of(applied.plan())
    applied.step(config("FAILED_OVER", extra="replication_factor = 1"), {ORDERS: "update"})


def test_a_reverse_that_pauses_is_drift(applied: Terraform, operator: Operator) -> None:
    operator.reverse(paused=True)
    planned = applied.plan()
    assert (planned.code, planned.actions) == (2, {ORDERS: "update"})
    applied.step(config("PAUSED"), {})


def test_plan_from_before_a_reverse_stops_nothing(
    applied: Terraform, fake_engine: FakeEngine, operator: Operator
) -> None:
    applied.write(config("FAILED_OVER"))
    applied.run("plan", "-out=early.tfplan", "-input=false")
    operator.reverse()
    refused = applied.run("apply", "-json", "-input=false", "early.tfplan", check=False)
    assert refused.code == 1
    assert "Plan again" in refused.error("Mirror topic was reversed")["detail"]
    assert not fake_engine.count(Verb.FAILOVER)
    assert applied.state[ORDERS]["direction"] == "LOCAL_TO_REMOTE"


def test_destroying_a_reversed_mirror_topic_keeps_both_topics(
    applied: Terraform, fake_engine: FakeEngine, operator: Operator
) -> None:
    operator.reverse()
    warnings = applied.plan("-destroy").diagnostics("warning")
    assert [item["summary"] for item in warnings if item["address"] == ORDERS] == ["Topic keeps unlimited retention"]
    applied.run("destroy", "-auto-approve", f"-target={ORDERS}")
    assert fake_engine.disposals == {"orders": v1.TOPIC_DISPOSAL_KEEP_TOPIC}


def test_destroying_a_reversed_mirror_topic_with_its_topic_names_the_one_on_the_remote_cluster(
    applied: Terraform, fake_engine: FakeEngine, operator: Operator
) -> None:
    operator.reverse()
    applied.step(config(extra='on_destroy = "DELETE_TOPIC"'), {ORDERS: "update"})
    planned = applied.plan("-destroy")
    (warning,) = [item for item in planned.diagnostics("warning") if item["address"] == ORDERS]
    assert warning["summary"] == "Topic on the remote cluster will be deleted"
    assert "the topic orders on the remote cluster (id remote-cluster)" in warning["detail"]
    applied.destroy()
    assert fake_engine.disposals == {"orders": v1.TOPIC_DISPOSAL_DELETE_TOPIC}


def test_bidirectional_link_with_a_prefix_is_refused_despite_unknown_values(terraform: Terraform) -> None:
    terraform.write("""
variable "name" { type = string }
resource "clusterlink_link" "x" {
  name                 = var.name
  mode                 = "BIDIRECTIONAL"
  remote_cluster       = { bootstrap_servers = [var.name] }
  topic_prefix         = "p."
  consumer_offset_sync = { group_prefix = true }
}
""")
    found = {error["summary"]: blamed(error) for error in terraform.validate()}
    assert found == {
        "Topic prefix on a bidirectional link": 'topic_prefix         = "p."',
        "Group prefix on a bidirectional link": "consumer_offset_sync = { group_prefix = true }",
    }


def test_another_mode_replaces_the_link(applied: Terraform) -> None:
    applied.write(config().replace("BIDIRECTIONAL", "DESTINATION"))
    assert applied.replace_paths(LINK) == [["mode"]]


def test_data_sources_work_without_the_remote_cluster(terraform: Terraform, fake_engine: FakeEngine) -> None:
    remote = v1.RemoteCluster(bootstrap_servers=["b:1"], cluster_id="remote", security_protocol="SASL_PLAINTEXT")
    remote.sasl.CopyFrom(v1.Sasl(mechanism="PLAIN", username="u"))
    away = v1.Link(name="a", link_id="1", mode=v1.LINK_MODE_BIDIRECTIONAL, remote_cluster=remote)
    away.state, away.error = v1.LINK_STATE_UNAVAILABLE, "TIMEOUT_ERROR"
    away.tasks.add(name="AclSync", state=v1.TASK_STATE_IN_ERROR).errors.add(code="AUTHORIZATION_ERROR", message="No.")
    other = v1.Link(name="b", link_id="2", mode=v1.LINK_MODE_DESTINATION, state=v1.LINK_STATE_ACTIVE)
    fake_engine.links |= {"b": other, "a": away}
    for name, link in (("zoo", "a"), ("made", "b"), ("orders", "a")):
        topic = v1.MirrorTopic(link=link, name=name, source_topic=name, state=v1.MIRROR_TOPIC_STATE_SOURCE_UNAVAILABLE)
        topic.error, topic.error_message, topic.automatic = "TIMEOUT_ERROR", "No response.", name == "made"
        topic.direction = v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE if name == "orders" else topic.direction
        fake_engine.topics[name] = topic
    fake_engine.source_reachable = False
    terraform.write("""
data "clusterlink_mirror_topics" "all" {}
data "clusterlink_mirror_topics" "b" { link = "b" }
data "clusterlink_links" "all" {}
data "clusterlink_link" "a" { name = "a" }
""")
    terraform.apply()
    state = terraform.state
    listed = state["data.clusterlink_mirror_topics.all"]["mirror_topics"]
    assert [(topic["id"], topic["direction"]) for topic in listed] == [
        ("a/orders", "LOCAL_TO_REMOTE"),
        ("a/zoo", "REMOTE_TO_LOCAL"),
        ("b/made", "REMOTE_TO_LOCAL"),
    ]
    assert state["data.clusterlink_mirror_topics.b"]["mirror_topics"] == [
        {
            "id": "b/made",
            "name": "made",
            "link": "b",
            "source_topic": "made",
            "status": "ACTIVE",
            "observed_status": "SOURCE_UNAVAILABLE",
            "direction": "REMOTE_TO_LOCAL",
            "error": "TIMEOUT_ERROR: No response.",
            "automatic": True,
            "lag": 0,
            "lag_seconds": 1.5,
            "lag_as_of": "2027-01-15T08:00:00Z",
            "last_write_at": None,
            "quiet_since": None,
            "producers_blocked": False,
            "warnings": [],
        }
    ]
    links = state["data.clusterlink_links.all"]["links"]
    assert [(link["name"], link["remote_cluster_id"], link["state"]) for link in links] == [
        ("a", "remote", "UNAVAILABLE"),
        ("b", None, "ACTIVE"),
    ]
    one = state["data.clusterlink_link.a"]
    assert (one["mode"], one["error"], one["mirror_topic_count"]) == ("BIDIRECTIONAL", "TIMEOUT_ERROR", 2)
    user = {"mechanism": "PLAIN", "username": "u", "oauth": None, "aws_region": None}
    user |= {"aws_role_arn": None, "kerberos_service_name": None}
    assert one["remote_cluster"]["sasl"] == user
    assert one["tasks"] == [
        {"name": "AclSync", "state": "IN_ERROR", "errors": [{"code": "AUTHORIZATION_ERROR", "message": "No."}]}
    ]


def test_data_source_of_a_missing_link(terraform: Terraform) -> None:
    terraform.write('data "clusterlink_link" "a" {\n  name = "nothing"\n}\n')
    planned = terraform.plan()
    assert planned.code == 1
    assert blamed(planned.error("Link not found", "nothing")) == 'name = "nothing"'
