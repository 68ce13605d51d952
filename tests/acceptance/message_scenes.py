"""Situations in which Terraform prints messages of the provider, for `test_messages`."""

from collections.abc import Callable
from functools import partial

import grpc

from clusterlink_engine.api.previews import consequences
from clusterlink_engine.checks.facts.preview import LiveSource, SelectedTopics
from clusterlink_engine.checks.permissions import WITHOUT_MARKERS, Feature
from clusterlink_engine.model.copy_cost import Estimate, Limit
from clusterlink_engine.model.copy_text import estimate_text
from clusterlink_proto import v1
from tests.acceptance.printed import Scene
from tests.support.certificates import Authority
from tests.support.fake_engine import Fault
from tests.support.fake_routes import FakeRoutes


def link(extra: str = "", *, label: str = "x", name: str = "from-primary", remote: str = "") -> str:
    return f"""
resource "clusterlink_link" "{label}" {{
  name = "{name}"
  remote_cluster = {{
    bootstrap_servers = ["broker-1:9092"]
    {remote}
  }}
  {extra}
}}
"""


def mirror(extra: str = "", *, label: str = "orders", link_name: str = '"from-primary"', topic: str = "orders") -> str:
    return f"""
resource "clusterlink_mirror_topic" "{label}" {{
  link         = {link_name}
  source_topic = "{topic}"
  {extra}
}}
"""


def links(*extras: str) -> str:
    return "".join(link(extra, label=f"x{number}") for number, extra in enumerate(extras))


SCENES: dict[str, Callable[[Scene], None]] = {}


def scene(title: str) -> Callable[[Callable[[Scene], None]], Callable[[Scene], None]]:
    def register(work: Callable[[Scene], None]) -> Callable[[Scene], None]:
        SCENES[title] = work
        return work

    return register


@scene("Invalid link")
def _(s: Scene) -> None:
    s.write(
        link(name="", label="a")
        + link(name="from primary", label="b")
        + link(name="x" * 250, label="c")
        + links(
            'mode = "SOURCE"',
            'mode = "SINK"',
            'mirror_start_offset = "yesterday"',
            'mirror_start_offset = "1969-01-01T00:00:00Z"',
            "topic_config_sync = { interval_ms = 10 }",
            "topic_config_sync = { interval_ms = 1000.5 }",
            "topic_config_sync = { include = [] }",
            'on_destroy = "DELETE"',
            'timeouts = { create = "soon" }',
        )
        + 'resource "clusterlink_link" "address" {\n  name = "a"\n  remote_cluster = { bootstrap_servers = ["broker"] }\n}\n'
        + 'resource "clusterlink_link" "none" {\n  name = "b"\n  remote_cluster = { bootstrap_servers = [] }\n}\n'
    )
    s.show("validate")


@scene("Invalid security settings of a link")
def _(s: Scene) -> None:
    sasl = 'mechanism = "SCRAM-SHA-512", username = "u"'
    remotes = [
        'security_protocol = "SASL_SSL"',
        f'sasl = {{ {sasl}, password = "p" }}',
        f'security_protocol = "SASL_SSL"\n    sasl = {{ {sasl}, password = "" }}',
        f'security_protocol = "SASL_SSL"\n    sasl = {{ {sasl}, password = "p", password_wo = "p" }}',
        f'security_protocol = "SASL_SSL"\n    sasl = {{ {sasl}, password_wo = "p" }}',
        f'security_protocol = "SASL_SSL"\n    sasl = {{ {sasl}, password = "p", password_wo_version = 1 }}',
        'security_protocol = "SASL_SSL"\n    sasl = { mechanism = "GSSAPI", username = "u", password = "p" }',
        'security_protocol = "SASL_SSL"\n    sasl = { mechanism = "OAUTHBEARER", username = "u", password = "p" }',
        'security_protocol = "SASL_SSL"\n    sasl = { mechanism = "AWS_MSK_IAM", username = "u", password = "p" }',
        "tls = {}",
        'security_protocol = "SSL"\n    tls = { key_pem = "k" }',
        'proxy = { url = "http://proxy:3128", password = "p" }',
    ]
    s.write("".join(link(label=f"x{number}", remote=remote) for number, remote in enumerate(remotes)))
    s.show("validate")
    s.write(
        link(label="a", remote=f'security_protocol = "SASL_SSL"\n    sasl = {{ {sasl} }}')
        + link(label="b", name="b", remote='security_protocol = "SSL"\n    tls = { certificate_pem = "c" }')
    )
    s.show("plan")
    s.write(
        link(remote=f'security_protocol = "SASL_PLAINTEXT"\n    sasl = {{ {sasl}, password = "p" }}').replace(
            "SCRAM-SHA-512", "PLAIN"
        )
    )
    s.show("plan")


@scene("Invalid schema registries of a link")
def _(s: Scene) -> None:
    remote = 'remote = { url = "http://127.0.0.1:1", username = "me", password = "p" }'
    for local in (
        'url = "registry:8081"',
        'url = "https://127.0.0.1:2", password = "p"',
        'url = "https://127.0.0.1:2"',
    ):
        s.write(link(f"schema_sync = {{ {remote}, local = {{ {local} }} }}"))
        s.show("plan")


@scene("Invalid syncs of a link")
def _(s: Scene) -> None:
    name = '{ name = "*", pattern_type = "LITERAL", filter_type = "INCLUDE" }'
    prefixed = f"consumer_offset_sync = {{ enable = true, group_prefix = true, group_filters = [{name}] }}"
    s.write(
        links(
            'mode = "BIDIRECTIONAL"\n  topic_prefix = "p."',
            f'mode = "BIDIRECTIONAL"\n  {prefixed}',
            prefixed,
            "auto_create_mirror_topics = { enable = true }",
            "acl_sync = { enable = true }",
            'topic_prefix = "p."\n  acl_sync = { enable = true, filters = [{ resource_type = "ANY", resource_name = "", '
            'pattern_type = "ANY", principal = "", host = "", operation = "ANY", permission_type = "ANY" }] }',
            'acl_sync = { filters = [{ resource_type = "topic", resource_name = "", '
            'pattern_type = "ANY", principal = "", host = "", operation = "ANY", permission_type = "ANY" }] }',
            'auto_create_mirror_topics = { filters = [{ name = "_x", pattern_type = "LITERAL", filter_type = "INCLUDE" }] }',
            'auto_create_mirror_topics = { filters = [{ name = "", pattern_type = "LITERAL", filter_type = "INCLUDE" }] }',
            'auto_create_mirror_topics = { filters = [{ name = "x", pattern_type = "ANY", filter_type = "INCLUDE" }] }',
            'auto_create_mirror_topics = { filters = [{ name = "a.*", pattern_type = "LITERAL", filter_type = "INCLUDE" }] }',
        )
    )
    s.show("validate")


@scene("Invalid mirror topic")
def _(s: Scene) -> None:
    s.write(
        mirror('status = "GONE"', label="a")
        + mirror("replication_factor = 0", label="b")
        + mirror('promote = { quiet_for = "25h" }', label="c")
    )
    s.show("validate")
    s.engine.links["from-primary"] = v1.Link(name="from-primary", topic_prefix="p.", mode=v1.LINK_MODE_DESTINATION)
    s.engine.create_source_topic("taken")
    s.engine.topics["p.taken"] = v1.MirrorTopic(name="p.taken", link="from-primary", source_topic="taken")
    s.write(
        mirror(label="b", topic="x" * 248)
        + mirror('status = "PROMOTED"', label="c")
        + mirror('status = "FAILED"', label="f")
        + mirror(label="d", topic="taken")
        + mirror(label="e", topic="not-there")
    )
    s.show("plan")
    s.engine.source_reachable = False
    s.write(mirror(label="e", topic="new"))
    s.show("plan")


@scene("A mirror topic with another name")
def _(s: Scene) -> None:
    s.engine.links["from-primary"] = v1.Link(name="from-primary", mode=v1.LINK_MODE_BIDIRECTIONAL)
    s.engine.create_source_topic("orders")
    s.write(mirror('name = "copy"'))
    s.show("apply")
    s.write(mirror('name = "copy"') + mirror(label="second"))
    s.show("plan")
    s.write(mirror())
    s.show("plan")
    s.write(mirror('name = "copy"\n  status = "FAILED_OVER"'))
    s.show("plan")


@scene("A source topic that does not exist")
def _(s: Scene) -> None:
    patient = mirror('timeouts = { create = "1s" }', link_name="clusterlink_link.x.name")
    s.write(link() + patient)
    s.show("plan")
    s.make(link())
    s.write(link() + patient)
    s.show("apply")


@scene("A mirror topic that was promoted and then deleted")
def _(s: Scene) -> None:
    s.engine.plain_topics.add("orders")
    s.make(link())
    s.write(link() + mirror('status = "PROMOTED"', link_name="clusterlink_link.x.name"))
    s.show("plan")


@scene("Another replication factor")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    name = "clusterlink_link.x.name"
    s.make(link() + mirror(link_name=name))
    s.write(link() + mirror("replication_factor = 3", link_name=name))
    s.show("apply")


@scene("Limits and existing names on the engine")
def _(s: Scene) -> None:
    s.engine.max_links = 2
    s.engine.min_sync_interval_ms = 2000
    s.engine.links["there"] = v1.Link(name="there", topic_prefix="there.", mode=v1.LINK_MODE_DESTINATION)
    s.write(link(name="there") + link('topic_prefix = "there."', label="y", name="new"))
    s.show("plan")
    s.write(link("topic_config_sync = { interval_ms = 1000 }"))
    s.show("plan")
    s.write(link('config = { "no.such" = "1" }'))
    s.show("plan")
    s.engine.max_links = 1
    s.write(link())
    s.show("plan")


@scene("A link with mirror topics is replaced or destroyed")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    s.make(link() + mirror(link_name="clusterlink_link.x.name"))
    s.engine.topics["other"] = v1.MirrorTopic(name="other", link="from-primary", source_topic="other")
    s.write(link('mirror_start_offset = "latest"') + mirror(link_name="clusterlink_link.x.name"))
    s.show("plan")
    s.write("")
    s.show("plan")
    s.show("apply")


@scene("A link that another client changes during apply")
def _(s: Scene) -> None:
    s.make(link())
    s.write(link("paused = true"))
    s.terraform.run("plan", "-out=gone.tfplan", "-input=false")
    s.engine.inject("GetLink", Fault(), Fault(grpc.StatusCode.NOT_FOUND))
    s.show("apply", "gone.tfplan")
    s.make(link())
    s.engine.always["GetLink"] = Fault(
        change=lambda response: v1.Link.FromString(response.SerializeToString() + _paused(False))
    )
    s.write(link("paused = true"))
    s.show("apply")


def _paused(value: bool) -> bytes:
    number = v1.Link.DESCRIPTOR.fields_by_name["paused"].number
    return bytes([number << 3, value])


@scene("A remote cluster with another id than configured")
def _(s: Scene) -> None:
    s.write(link(remote='cluster_id = "another"'))
    s.show("apply")


@scene("Missing requirements of a new link")
def _(s: Scene) -> None:
    def missing(check: str, detail: str, *, required: bool = False) -> v1.LinkCheck:
        return v1.LinkCheck(
            check=check,
            side=v1.LINK_SIDE_REMOTE,
            needed_by="mirroring",
            status=v1.CHECK_STATUS_MISSING,
            detail=detail,
            command=""
            if required
            else "kafka-acls.sh --add --allow-principal User:mirror --operation READ --topic '*'",
            required=required,
        )

    s.write(link())
    s.engine.checks = [
        missing("advertised brokers", "broker 1 cannot be reached at broker-1:9092", required=True),
        missing("READ on source topics", ""),
    ]
    s.show("plan")
    limit = v1.LinkCheck(
        check="tiered storage",
        side=v1.LINK_SIDE_LOCAL,
        needed_by="settings of mirror topics",
        code="TOPIC_SETTINGS",
        status=v1.CHECK_STATUS_WARNING,
        detail="the cluster does not allow remote.storage.enable=true",
    )
    markers = v1.LinkCheck(
        check="ALTER on the cluster",
        side=v1.LINK_SIDE_LOCAL,
        needed_by=Feature.MARKERS,
        code="MARKERS",
        status=v1.CHECK_STATUS_WARNING,
        detail=f"without it, {WITHOUT_MARKERS}",
    )
    s.engine.checks = [limit, markers]
    s.show("plan")
    s.engine.checks = [missing("cluster id", "it has the id a, not b", required=True)]
    s.engine.checks[0].code = "CLUSTER_ID"
    s.show("plan")
    s.engine.inject("CheckNewLink", Fault(grpc.StatusCode.INTERNAL, message="The check was broken off"))
    s.show("plan")


@scene("Long copy")
def _(s: Scene) -> None:
    s.make(link())
    s.write(link() + mirror())
    s.engine.create_source_topic("orders")
    cost = Estimate(2e9, 1e11, 9000, 15, 9000, 0, Limit.FILLERS, "", 4e10)
    s.engine.estimate = v1.CopyEstimate(text=estimate_text(cost, 1), is_long=True)
    s.show("plan")


@scene("Filters that select the topics of other tools")
def _(s: Scene) -> None:
    s.make(link())
    everything = '{ name = "*", pattern_type = "LITERAL", filter_type = "INCLUDE" }'
    s.write(link(f"auto_create_mirror_topics = {{ enable = true, filters = [{everything}] }}"))
    s.engine.estimate = v1.CopyEstimate(consequences=consequences(SelectedTopics(["orders", "connect-offsets"])))
    s.show("plan")


@scene("Secret in another value")
def _(s: Scene) -> None:
    s.write(link('topic_prefix = "west.sasl.password=hunter2"'))
    s.show("plan")


@scene("Failover of a source that responds")
def _(s: Scene) -> None:
    def with_source(preview: v1.ChangeMirrorTopicsResponse) -> v1.ChangeMirrorTopicsResponse:
        preview.source_text = consequences(LiveSource(260))[0].text
        return preview

    s.engine.create_source_topic("orders")
    s.make(link() + mirror(link_name="clusterlink_link.x.name"))
    s.write(link() + mirror('status = "FAILED_OVER"', link_name="clusterlink_link.x.name"))
    s.engine.always["ChangeMirrorTopics(validate_only)"] = Fault(change=with_source)
    s.show("plan")


@scene("Checks of a changed connection")
def _(s: Scene) -> None:
    s.make(link())
    s.write(link().replace("broker-1:9092", "broker-2:9092"))
    for fault in (
        Fault(
            grpc.StatusCode.FAILED_PRECONDITION, reason="TIMEOUT_ERROR", message="The remote cluster did not respond."
        ),
        Fault(
            grpc.StatusCode.PERMISSION_DENIED, reason="PERMISSION_DENIED", message="UpdateLink needs the role admin."
        ),
    ):
        for one in (Fault(), fault):  # The first call only validates the values.
            s.engine.inject("UpdateLink(validate_only)", one)
        s.show("plan")


@scene("Errors of the engine")
def _(s: Scene) -> None:
    for fault in (
        Fault(grpc.StatusCode.DEADLINE_EXCEEDED),
        Fault(grpc.StatusCode.INTERNAL, reason="STATE_LOST", message="The state cannot be written."),
        Fault(change=lambda _: v1.Link(name="other", mode=v1.LINK_MODE_DESTINATION)),
    ):
        s.engine.inject("CreateLink", fault)
        s.write(link('timeouts = { create = "3s" }'))
        s.show("apply")
        s.engine.links.clear()
        s.terraform.destroy()


@scene("The connection to the engine")
def _(s: Scene) -> None:
    s.write(link(), provider='provider "clusterlink" {\n  endpoint = "http://engine"\n}\n')
    s.show("validate")
    s.engine.version = "0.0.9"
    s.write(link())
    s.show("plan")
    elsewhere = 'provider "clusterlink" {\n  endpoint = "engine.example.com:7171"\n  token = "t"\n}\n'
    s.write(link(), provider=elsewhere)
    s.show("plan")
    s.engine.token = "secret"  # noqa: S105
    s.write(link())
    s.show("plan")
    s.engine.stop()
    s.show("plan")
    s.engine.certificate = Authority("authority").issue("api", "127.0.0.1")
    s.engine.start()
    tls = f'provider "clusterlink" {{\n  endpoint = "{s.engine.endpoint}"\n  tls = {{}}\n}}\n'
    s.write(link(), provider=tls)
    s.show("plan")


@scene("Several addresses of the engine, of which none responds")
def _(s: Scene) -> None:
    s.engine.stop()
    port = s.engine.endpoint.rpartition(":")[2]
    s.write(link(), provider=f'provider "clusterlink" {{\n  endpoint = "127.0.0.1:{port},127.0.0.2:{port}"\n}}\n')
    s.show("plan")


@scene("A provider configuration with unknown values")
def _(s: Scene) -> None:
    s.make(
        'resource "terraform_data" "endpoint" {\n  input = "127.0.0.1:7171"\n}\n'
        + 'data "clusterlink_links" "all" {}\n'
    )
    unknown = 'provider "clusterlink" {\n  endpoint = terraform_data.endpoint.output\n}\n'
    s.write(
        'resource "terraform_data" "endpoint" {\n  input = "127.0.0.1:7172"\n}\ndata "clusterlink_links" "all" {}\n',
        provider=unknown,
    )
    s.show("plan")


@scene("Import, data sources, states")
def _(s: Scene) -> None:
    s.write(link() + mirror())
    s.show("import", "clusterlink_link.x", "a/b")
    s.show("import", "clusterlink_mirror_topic.orders", "orders")
    s.write('data "clusterlink_link" "a" {\n  name = "a"\n}\n')
    s.show("plan")
    s.write('data "clusterlink_mirror_topic" "a" {\n  link = "a"\n  name = "b"\n}\n')
    s.show("plan")
    s.make(link())
    state = s.terraform.directory / "terraform.tfstate"
    healthy = state.read_text()
    s.write(link())
    for before, after in (
        ('"paused": false', '"paused": "no"'),
        ('"attributes": {', '"attributes_flat": {"id": "x"}, "unused": {'),
    ):
        assert before in healthy
        state.write_text(healthy.replace(before, after))
        s.show("plan")


@scene("A mirror topic that has failed")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    s.make(link() + mirror(link_name="clusterlink_link.x.name"))
    s.engine.fail_mirror_topic("orders")
    s.show("plan")
    s.show("apply")


@scene("A mirror topic whose failure the configuration accepts")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    s.make(link() + mirror(link_name="clusterlink_link.x.name"))
    s.engine.fail_mirror_topic("orders")
    s.write(link() + mirror('status = "FAILED"', link_name="clusterlink_link.x.name"))
    s.show("plan")
    s.engine.topics["orders"].state = v1.MIRROR_TOPIC_STATE_ACTIVE
    s.show("plan")


@scene("A mirror topic that has failed, and is rebuilt or cannot be promoted")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    name = "clusterlink_link.x.name"
    s.make(link() + mirror(link_name=name))
    s.engine.fail_mirror_topic("orders")
    s.write(link() + mirror('status = "PROMOTED"', link_name=name))
    s.show("plan")
    s.write(link() + mirror('on_failed = "REBUILD"', link_name=name))
    s.show("plan")


@scene("A mirror topic that has failed, and cannot be repaired")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    s.make(link() + mirror('on_failed = "REPAIR"', link_name="clusterlink_link.x.name"))
    s.engine.fail_mirror_topic("orders")
    s.show("apply")


@scene("An adoption that takes longer than the apply")
def _(s: Scene) -> None:
    def comparing(topic: v1.MirrorTopic) -> v1.MirrorTopic:
        topic.state, topic.state_detail = (
            v1.MIRROR_TOPIC_STATE_CREATING,
            "comparing it with its source: 7 records of at most 90",
        )

        return topic

    s.engine.create_source_topic("orders")
    s.make(link())
    s.engine.always["CreateMirrorTopic"] = Fault(change=comparing)
    s.write(link() + mirror('adopt = true\n  timeouts = { create = "10s" }', link_name="clusterlink_link.x.name"))
    s.show("apply")


@scene("A mirror topic that has failed, and may be the only copy")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    config = link() + mirror('retention_ms = -1\n  on_failed = "REBUILD"', link_name="clusterlink_link.x.name")
    s.make(config)
    s.engine.fail_mirror_topic("orders")
    s.show("apply")
    s.engine.topics["orders"].ClearField("problem")
    s.show("apply")


@scene("The retention of a mirror topic")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    name = "clusterlink_link.x.name"
    s.make(link() + mirror(link_name=name))
    for attribute in ("retention_ms = 0", 'config = { "retention.ms" = "1000" }', "retention_ms = 3600000"):
        s.write(link() + mirror(attribute, link_name=name))
        s.show("plan")
    s.terraform.run("plan", "-out=shorter.tfplan", "-input=false")
    s.engine.topics["orders"].retention_ms = -1
    s.show("apply", "shorter.tfplan")


@scene("A mirror topic that an operator has failed over")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    s.make(link() + mirror(link_name="clusterlink_link.x.name"))
    topic = s.engine.topics["orders"]
    topic.state, topic.stop = v1.MIRROR_TOPIC_STATE_STOPPED, v1.MIRROR_TOPIC_STOP_FAILOVER
    s.show("plan")


@scene("Operators own failover and failback")
def _(s: Scene) -> None:
    s.terraform.provider_settings = '  failover_managed_by = "OPERATORS"\n'
    s.engine.create_source_topic("orders")
    name = "clusterlink_link.x.name"
    config = link('mode = "DESTINATION"') + mirror(link_name=name)
    s.make(config)
    s.write(link() + mirror('status = "FAILED_OVER"', link_name=name))
    s.show("plan")
    topic, found = s.engine.topics["orders"], s.engine.links["from-primary"]
    topic.state, topic.stop = v1.MIRROR_TOPIC_STATE_STOPPED, v1.MIRROR_TOPIC_STOP_FAILOVER
    found.state = v1.LINK_STATE_UNAVAILABLE
    s.write(config + mirror(label="payments", topic="payments", link_name=name))
    s.show("plan")
    topic.state, topic.stop = v1.MIRROR_TOPIC_STATE_ACTIVE, v1.MIRROR_TOPIC_STOP_UNSPECIFIED
    found.state, found.mode = v1.LINK_STATE_ACTIVE, v1.LINK_MODE_BIDIRECTIONAL
    s.write(config)
    s.show("plan")


@scene("A promote while the mirror topic is seeded")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    name = "clusterlink_link.x.name"
    s.make(link() + mirror(link_name=name))
    s.engine.topics["orders"].MergeFrom(v1.MirrorTopic(state=v1.MIRROR_TOPIC_STATE_SEEDING, incomplete=True))
    s.write(link() + mirror('status = "PROMOTED"\n  timeouts = { update = "100ms" }', link_name=name))
    s.show("apply")


@scene("Destroying a mirror topic that was failed over")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    name = "clusterlink_link.x.name"
    for disposal in ("DELETE_TOPIC_WITH_DATA", "DELETE_TOPIC"):
        stopped = f'status = "FAILED_OVER"\n  on_destroy = "{disposal}"'
        s.make(link() + mirror(link_name=name))
        s.make(link() + mirror(stopped, link_name=name))
        s.write(link())
        s.show("plan")
        if disposal == "DELETE_TOPIC_WITH_DATA":
            s.terraform.apply()


@scene("Destroying an unfinished mirror topic")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    s.make(link() + mirror(link_name="clusterlink_link.x.name"))
    s.engine.topics["orders"].MergeFrom(v1.MirrorTopic(state=v1.MIRROR_TOPIC_STATE_SEEDING, incomplete=True))
    s.write(link())
    s.show("plan")


@scene("A link whose mirror topics are failed over when it is destroyed")
def _(s: Scene) -> None:
    s.make(link('on_destroy = "FAILOVER"\n  timeouts = { delete = "1s" }'))
    s.engine.topics["other"] = v1.MirrorTopic(
        name="other", link="from-primary", source_topic="other", state=v1.MIRROR_TOPIC_STATE_ACTIVE
    )
    s.engine.waits_for = "For the last offset of partition 0."
    s.write("")
    s.show("plan")
    s.show("apply")


@scene("A mirror topic that is promoted or failed over")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    config = link('mode = "BIDIRECTIONAL"')
    name = "clusterlink_link.x.name"
    s.make(config + mirror(link_name=name))
    s.engine.waits_for = "For the records up to offset 7 of partition 0."
    s.write(config + mirror('status = "PROMOTED"\n  timeouts = { update = "1s" }', link_name=name))
    s.show("apply")
    s.show("plan")
    s.engine.waits_for = ""
    s.terraform.apply()
    s.write(config + mirror(link_name=name))
    s.show("plan")
    s.show("apply")


@scene("A promote or failover with applications at the source")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    name = "clusterlink_link.x.name"
    s.make(link() + mirror(link_name=name))
    s.engine.topics["orders"].last_write_at.GetCurrentTime()
    s.engine.topics["orders"].last_write_at.seconds += 3600  # So the age does not depend on the speed of the test.
    s.engine.groups = [
        v1.AffectedGroup(name="billing", synchronized=True, records=1200, offsets_age_ms=4000),
        v1.AffectedGroup(name="audit", records=0, offsets_age_ms=-1),
    ]
    s.write(link() + mirror('status = "PROMOTED"', link_name=name))
    s.show("plan")
    s.engine.groups[0].may_skip_records = True
    text = "The user ann could not log in on the local cluster."
    markers = v1.ReadinessFinding(code="VISIBLE_MARKERS", text="These topics have markers: orders.", names=["orders"])
    s.engine.findings = [v1.ReadinessFinding(code="USERS", status=v1.READINESS_STATUS_NOT_READY, text=text), markers]
    s.write(link() + mirror('status = "FAILED_OVER"', link_name=name))
    s.show("plan")
    s.engine.inject("ChangeMirrorTopics(validate_only)", Fault(grpc.StatusCode.INTERNAL, message="It was broken off"))
    hasty = 'status = "PROMOTED"\n  promote = { quiet_for = "5m" }\n  timeouts = { update = "2m" }'
    s.write(link() + mirror(hasty, link_name=name))
    s.show("plan")


@scene("Producers that a promote blocks")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    name = "clusterlink_link.x.name"
    blocking = link() + mirror('status = "PROMOTED"\n  promote = { block_producers = true }', link_name=name)
    s.make(link() + mirror(link_name=name))
    s.engine.warnings = [v1.MirrorTopicWarning(code="OFFSETS_REFUSED", message="The offsets of billing were refused.")]
    s.write(blocking)
    s.show("apply")
    s.write("")
    s.show("plan")
    s.write(link() + mirror('status = "PROMOTED"', link_name=name))
    s.show("apply")
    s.write(blocking)
    s.show("plan")


@scene("A link with records that are set aside is destroyed")
def _(s: Scene) -> None:
    s.make(link())
    waiting = v1.RecordSet(id="3fa2c1d09b7e", link="from-primary", mirror_topic="orders", records=311)
    waiting.parts.add(status="REPLAYABLE", records=311)
    s.engine.record_sets = [waiting]
    s.write("")
    s.show("plan")


@scene("A link with automatic mirror topics is destroyed")
def _(s: Scene) -> None:
    s.make(link())
    for name, state in (("orders", v1.MIRROR_TOPIC_STATE_ACTIVE), ("trades", v1.MIRROR_TOPIC_STATE_SEEDING)):
        s.engine.topics[name] = v1.MirrorTopic(name=name, link="from-primary", automatic=True, state=state)
    s.engine.topics["trades"].incomplete = True
    s.write("")
    s.show("plan")
    s.make(link('on_destroy = "DETACH"'))
    s.write("")
    s.show("plan")


@scene("A link that an operator has made BIDIRECTIONAL")
def _(s: Scene) -> None:
    s.make(link())
    s.engine.links["from-primary"].mode = v1.LINK_MODE_BIDIRECTIONAL
    s.show("plan")
    s.engine.links["from-primary"].paused = True
    stopped = v1.MirrorTopic(state=v1.MIRROR_TOPIC_STATE_STOPPED, stop=v1.MIRROR_TOPIC_STOP_FAILOVER)
    stopped.link, stopped.name = "from-primary", "orders"
    s.engine.topics["orders"] = stopped
    s.show("plan")
    s.write(link('mode = "BIDIRECTIONAL"\n  paused = true'))
    s.show("apply")
    s.terraform.run("taint", "clusterlink_link.x")
    s.show("plan")


@scene("A link that gets another cluster id too early")
def _(s: Scene) -> None:
    s.make(link())
    text = 'The mirror topic "orders" still has its source on the remote cluster.'
    refusal = Fault(grpc.StatusCode.FAILED_PRECONDITION, reason="LINK_FOLLOWS_CLUSTER", message=text)
    s.engine.inject("UpdateLink(validate_only)", refusal)
    s.write(link(remote='cluster_id = "another"'))
    s.show("plan")


@scene("Plans that delete a topic, or replace its link")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    deleting = link('on_destroy = "FAILOVER"')
    s.make(deleting + mirror('on_destroy = "DELETE_TOPIC"', link_name="clusterlink_link.x.name"))
    s.show("plan", "-replace=clusterlink_link.x")
    s.engine.topics["new"] = v1.MirrorTopic(name="new", link="from-primary", state=v1.MIRROR_TOPIC_STATE_CREATING)
    s.write("")
    s.show("plan")


@scene("A mirror topic that was reversed or restored")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    config = link('mode = "BIDIRECTIONAL"')
    name = "clusterlink_link.x.name"
    s.make(config + mirror(link_name=name))
    s.write(config + mirror('config = { "segment.bytes" = "1048576" }', link_name=name))
    s.terraform.run("plan", "-out=turned.tfplan", "-input=false")
    topic = s.engine.topics["orders"]
    topic.direction = v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
    s.show("apply", "turned.tfplan")
    s.write(config + mirror('status = "FAILED_OVER"', link_name=name))
    s.show("apply")
    topic.state, topic.stop = v1.MIRROR_TOPIC_STATE_ACTIVE, v1.MIRROR_TOPIC_STOP_UNSPECIFIED
    s.show("plan")
    s.write(config + mirror('on_destroy = "DELETE_TOPIC"', link_name=name))
    s.show("plan")
    s.terraform.apply()
    s.write(config)
    s.show("plan")


@scene("A mirror topic that another client deletes during apply")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    s.make(link() + mirror(link_name="clusterlink_link.x.name"))
    s.write(link() + mirror('status = "PAUSED"', link_name="clusterlink_link.x.name"))
    s.terraform.run("plan", "-out=gone.tfplan", "-input=false")
    s.engine.topics.clear()
    s.show("apply", "gone.tfplan")


def route(extra: str = "") -> str:
    return f"""
resource "clusterlink_route" "apps" {{
  name      = "apps"
  link      = "from-primary"
  advertise = "kafka.example.com:9192"
  {extra}
}}
"""


@scene("Invalid route")
def _(s: Scene) -> None:
    s.write(route('max_pause = "10m"').replace("kafka.example.com:9192", "0.0.0.0:9192"))
    s.show("validate")


@scene("A route that cannot be created, imported or changed")
def _(s: Scene) -> None:
    s.engine.links["from-primary"] = v1.Link(name="from-primary", mode=v1.LINK_MODE_BIDIRECTIONAL)
    s.write(route('active = "LOCAL"'))
    routes = FakeRoutes(s.engine)
    s.show("apply")
    assert (routes.routes, s.terraform.state) == ({}, {})
    s.show("import", "clusterlink_route.apps", "from-primary/apps")
    s.write(route('topics = ["orders"]') + 'data "clusterlink_route" "other" {\n  name = "other"\n}\n')
    s.show("plan")
    s.make(route())
    s.write(route().replace('"apps" {', '"second" {').replace('"apps"', '"taken"') + route())
    routes.routes["taken"] = v1.Route(name="taken", active=v1.ROUTE_SIDE_REMOTE, max_pause_ms=5000)
    s.show("plan")
    routes.routes.clear()
    s.write(route('active = "LOCAL"'))
    s.show("plan", "-refresh=false")
    s.write(route("accept_risks = true"))
    s.show("apply", "-refresh=false")


@scene("Protection of a route")
def _(s: Scene) -> None:
    s.engine.links["from-primary"] = v1.Link(name="from-primary", mode=v1.LINK_MODE_BIDIRECTIONAL)
    FakeRoutes(s.engine)
    s.make(route('acknowledge = "SYNC"'))
    for extra in ('acknowledge = "SYNC"\n  sync_timeout = "2h"', "allow_release = true", ""):
        s.write(route(extra))
        s.show("plan")


@scene("A route that is in the way")
def _(s: Scene) -> None:
    routes = FakeRoutes(s.engine)
    both_ways = link('mode = "BIDIRECTIONAL"\n  on_destroy = "FAILOVER"')
    s.make(both_ways + route())
    routes.routes["apps"].gateways.add(name="gateway-1")
    s.write(both_ways + route('active = "LOCAL"').replace("9192", "9292"))
    s.show("plan")
    s.write(route())
    s.show("plan")
    del routes.routes["apps"].gateways[:]
    s.show("apply")


@scene("A mirror topic that the gateways of a route use")
def _(s: Scene) -> None:
    routes = FakeRoutes(s.engine)
    s.engine.create_source_topic("orders")
    rest = link('mode = "BIDIRECTIONAL"') + route()
    s.make(rest + mirror(link_name="clusterlink_link.x.name"))
    routes.routes["apps"].gateways.add(name="gateway-1")
    text = 'Clients of the route "apps" use "orders".'
    refusal = Fault(grpc.StatusCode.FAILED_PRECONDITION, reason="ROUTE_HAS_CLIENTS", message=text)
    s.engine.always["ChangeMirrorTopics(validate_only)"] = refusal
    s.write(rest)
    s.show("plan")


@scene("A switchover that does not end well")
def _(s: Scene) -> None:
    routes = FakeRoutes(s.engine)
    s.make(route())
    s.write(route('active = "LOCAL"\n  timeouts = { update = "3s" }'))
    routes.findings = [
        v1.SwitchoverFinding(code="CLIENT_PAST_GATEWAY", message="A client bypasses the gateways.", refuses=True),
        v1.SwitchoverFinding(code="ACKS_ZERO", message="A producer uses acks=0."),
    ]
    s.show("apply")
    routes.findings = []
    rolled_back = v1.Switchover(result=v1.SWITCHOVER_RESULT_ROLLED_BACK, message="A transaction is still open.")
    for outcome in (
        rolled_back,
        v1.Switchover(result=v1.SWITCHOVER_RESULT_RUNNING, message="The mirror topics lag."),
        v1.Switchover(attempt=1, result=v1.SWITCHOVER_RESULT_RUNNING),
        v1.Switchover(result=v1.SWITCHOVER_RESULT_COMPLETED, warnings=["A member did not join again."]),
    ):
        assert s.terraform.state["clusterlink_route.apps"]["active"] == "REMOTE"
        routes.end("apps", rolled_back)
        routes.outcome = outcome
        s.terraform.run("plan", "-out=move.tfplan", "-input=false")
        s.show("apply", "move.tfplan")
    s.terraform.expect_no_changes()


@scene("A switchover from outside")
def _(s: Scene) -> None:
    routes = FakeRoutes(s.engine)
    s.make(route('active = "REMOTE"'))
    running = v1.Switchover(attempt=1, to=v1.ROUTE_SIDE_LOCAL, result=v1.SWITCHOVER_RESULT_RUNNING)
    routes.routes["apps"].MergeFrom(v1.Route(phase=v1.ROUTE_PHASE_HOLDING, switchover=running))
    s.show("plan")
    routes.end("apps", v1.Switchover(result=v1.SWITCHOVER_RESULT_COMPLETED))
    s.show("plan")


@scene("Changes between a plan and its apply")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    declared = partial(mirror, link_name="clusterlink_link.x.name")
    s.make(link() + declared())
    s.write(link() + declared("retention_ms = -1"))
    s.terraform.run("plan", "-out=later.tfplan", "-input=false")
    s.engine.topics["orders"].retention_ms = 5000
    s.show("apply", "later.tfplan")


@scene("A protected link, and the mirror topics of another state")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    s.make(link("deletion_protection = true"))
    s.write("")
    s.show("plan")
    s.make(link())
    theirs = v1.MirrorTopic(link="from-primary", name="orders", source_topic="orders", is_managed_by_terraform=True)
    theirs.state = v1.MIRROR_TOPIC_STATE_ACTIVE
    s.engine.topics["orders"] = theirs
    s.write("")
    s.show("plan")
    s.write(link() + mirror())
    s.show("plan")


@scene("A mirror topic that has vanished after a failover")
def _(s: Scene) -> None:
    s.engine.create_source_topic("orders")
    declared = partial(mirror, link_name="clusterlink_link.x.name")
    s.make(link() + declared())
    s.make(link() + declared('status = "FAILED_OVER"'))
    del s.engine.topics["orders"]
    s.show("apply")
