"""An apply does what its plan has shown, whatever operators and other states do, and each advice works."""

import itertools
import json
import random
import re
import subprocess

import pytest

from clusterlink_proto import v1
from tests.acceptance.repository import LINK, MIRROR, OPERATORS, PROGRAMS, repository  # noqa: F401 - a fixture
from tests.support import produce, seed, topics
from tests.support.cutover import add_records, wait_for_state
from tests.support.set_aside import in_topic
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


# ruff: noqa: F811 - fixtures


STALE = "Object was changed after the plan"
_BASE = ('mode = "BIDIRECTIONAL"\n', 'on_destroy = "DELETE_TOPIC_WITH_DATA"\n')
_LIMIT = "cluster.link.io.max.bytes.per.second"

# Further attributes of the link and of the mirror topic, and the values that this changes. None removes a resource.
_EDITS = {
    "timeouts": ("", 'timeouts = { update = "3m" }', ()),
    "retention": ("", "retention_ms = 86400000", ("retention",)),
    "pause": ("", 'status = "PAUSED"', ("paused",)),
    "promote": ("", 'status = "PROMOTED"', ("stop", "paused")),
    "link retention": ("retention_ms = 86400000", "", ("link retention",)),
    "property": ('config = { "metadata.max.age.ms" = "9000" }', "", ("properties",)),
    "remove topic": ("", None, ("topic",)),
    "remove all": (None, None, ("topic", "link")),
}
# Commands, and the values that they change.
_CHANGES = {
    "retention": ("mirror update {} --retention forever --yes", "retention"),
    "pause": ("mirror pause {}", "paused"),
    "failover": ("failover link --yes", "stop"),
    "reverse": ("mirror reverse-and-start {} --yes", "direction"),
    "protect": ("mirror update {} --deletion-protection true", "protection"),
    "link retention": ("link update link --config mirror.topic.retention.ms=-1", "link retention"),
    "limit": (f"link update link --config {_LIMIT}=99000000", "properties"),
}
# Changes after which the destroy of a topic is not what its plan has shown.
_DECISIVE = ("failover", "reverse", "protect")


def _values(engine, name):
    """Return what edits and commands change. It is empty if the mirror topic is gone."""
    link = next(iter(engine.links.ListLinks(v1.ListLinksRequest()).links), v1.Link())
    found = {"link retention": link.retention_ms, "properties": dict(link.config)}
    for topic in engine.mirror_topics.ListMirrorTopics(v1.ListMirrorTopicsRequest(names=[name])).mirror_topics:
        own = {
            "retention": topic.retention_ms,
            "paused": topic.paused,
            "stop": topic.stop,
            "direction": topic.direction,
        }
        return found | own | {"protection": topic.deletion_protection}
    return {}


def _play(repo, edit, change, is_change_first):
    """Let an operator work before or after the plan. No change of the operator may be undone unless the plan has shown that."""
    (link, mirror, edited), (command, changed) = _EDITS[edit], _CHANGES[change]
    repo.create(*_BASE)
    repo.declare(*(None if more is None else base + more for base, more in zip(_BASE, (link, mirror), strict=True)))

    def operate():
        repo.engine.run(*command.format(repo.name).split())
        return _values(repo.engine, repo.name)

    theirs = operate() if is_change_first else None
    planned = repo.plan("-out=saved.tfplan")
    theirs = theirs or operate()
    applied = planned if planned.code == 1 else repo.run("apply", "-json", "saved.tfplan", check=False)
    is_applied = applied.code == 0
    after = _values(repo.engine, repo.name)
    if is_change_first and planned.code != 1:
        # The plan has seen the change. It may repair drift, but never shortens a retention or undoes a move for that.
        assert (
            not after or changed in (*edited, "paused", "properties", "protection") or after[changed] == theirs[changed]
        )
    elif "topic" in edited:
        assert (after, is_applied) == ((theirs, False) if change in _DECISIVE or planned.code == 1 else ({}, True))
    else:
        assert after[changed] == theirs[changed] or (edit, change) == ("promote", "pause")
        assert is_applied or after == theirs, applied.diagnostics()


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("draws", [2, pytest.param(14, marks=pytest.mark.nightly)])
@pytest.mark.parametrize("tool", PROGRAMS)
def test_no_change_between_plan_and_apply_is_undone(repository, start_engine, topic_name, tool, draws):
    cases = [*itertools.product(_EDITS, _CHANGES, (False, False, True), ("", OPERATORS))]
    drawn = random.Random(f"{seed.SEED} {tool} {draws}").sample(cases, draws * seed.EFFORT)
    for number, (edit, change, is_change_first, settings) in enumerate(drawn):
        repo = repository(tool, engine=start_engine(), name=f"{topic_name}-{number}")
        repo.provider_settings = settings
        try:
            _play(repo, edit, change, is_change_first)
        except AssertionError as error:
            error.add_note(f"{edit=} {change=} {is_change_first=} {settings=}")
            raise
        repo.engine.stop()


@pytest.mark.nightly(but="remove topic/failover")
@pytest.mark.parametrize(
    "case",
    [
        "remove topic/failover",
        "remove all/reverse",
        "property/limit",
        "link retention/link retention",
        "link retention/limit",
    ],
)
def test_the_worst_orders(repository, case):
    _play(repository(), *case.split("/"), is_change_first=False)


@pytest.mark.nightly
def test_a_saved_destroy_does_not_forget_a_later_failover(repository, topic_name):
    repo = repository()
    repo.declare(mirror=None)
    repo.apply()
    topics.create(repo.source.bootstrap_servers, topic_name, is_empty=True)
    repo.run("plan", "-destroy", "-out=saved.tfplan")
    repo.engine.create_mirror("link", topic_name)
    repo.engine.run("failover", "link", "--yes")
    repo.run("apply", "-json", "saved.tfplan", check=False).error(STALE, topic_name)
    repo.destroy()


@pytest.mark.parametrize("tool", PROGRAMS)
def test_a_wrong_endpoint_changes_nothing(repository, start_engine, source_cluster, destination_cluster, tool):
    """Staging and production use the same names."""
    staging = repository(tool).create(mirror='on_destroy = "DELETE_TOPIC"')
    production = start_engine(source_cluster.bootstrap_servers)
    production.create_link("link", destination_cluster.bootstrap_servers)
    right, staging.endpoint = staging.endpoint, production.endpoint
    staging.declare(mirror='on_destroy = "DELETE_TOPIC"')
    for options in ((), ("-refresh=false",)):
        errors = staging.run("destroy", "-json", "-auto-approve", *options, check=False).diagnostics()
        assert {error["summary"] for error in errors} == {"Identity does not match"}

    path = staging.directory / "terraform.tfstate"
    state = json.loads(path.read_text())
    for instance in (instance for resource in state["resources"] for instance in resource["instances"]):
        for key in ("private", "identity", "identity_schema_version"):  # As an earlier provider and Terraform wrote it.
            instance.pop(key, None)
    path.write_text(json.dumps(state))
    staging.run("destroy", "-json", "-auto-approve", check=False).error("Link is not the one in the state")
    production.run("link", "describe", "link")
    staging.endpoint = right
    staging.declare(mirror='on_destroy = "DELETE_TOPIC"')
    staging.destroy()


@pytest.mark.nightly
@pytest.mark.parametrize("tool", PROGRAMS)
def test_two_states_on_one_link(repository, topic_name, tool):
    first, second = repository(tool).create(), repository(tool, name=f"{topic_name}-other")
    second.create(link=None)
    (warning,) = first.warnings("mirror topics of another state", "-destroy")
    assert f"provider: {second.name}." in warning
    first.declare(None, None)
    assert first.warnings("mirror topics of another state") == [warning]
    second.destroy()
    assert first.warnings("mirror topics of another state") == []

    first.engine.create_link("theirs", first.source.bootstrap_servers)
    second.write(f'resource "clusterlink_mirror_topic" "it" {{\nlink = "theirs"\nsource_topic = "{topic_name}"\n}}')
    assert "import" not in second.plan().error("belongs to", 'the link "link"')["detail"]


@pytest.mark.parametrize("tool", PROGRAMS)
def test_deletion_protection_outlives_the_resource(repository, topic_name, tool):
    protected = "deletion_protection = true"
    repo = repository(tool).create(protected, protected)
    repo.plan(f"-replace={MIRROR}").error("deletion protection")
    repo.declare(protected, None)
    repo.plan().error("deletion protection", f"link/{topic_name}")
    assert "deletion protection" in repo.engine.run("mirror", "delete", topic_name, "--yes", code=1).stderr
    repo.engine.run("failover", "link", "--yes")
    repo.declare(protected, 'status = "FAILED_OVER"')
    repo.apply()
    repo.declare(None, None)
    repo.plan().error("deletion protection", "The link link")
    advice = repo.engine.run("link", "delete", "link", code=1).stderr
    repo.engine.run(*advice.split("`")[1].split()[1:])
    repo.apply()
    assert repo.state == {}


@pytest.mark.nightly
@pytest.mark.parametrize("settings", ["", OPERATORS], ids=["terraform", "operators"])
@pytest.mark.parametrize("owner", ["link", "mirror"])
def test_the_advice_for_a_retention_works(repository, topic_name, settings, owner):
    repo, week = repository(), {owner: "retention_ms = 604800000"}
    repo.provider_settings = settings
    repo.create(**week)
    if owner == "link":
        repo.engine.run("link", "update", "link", "--config", "mirror.topic.retention.ms=2592000000")
    else:
        repo.engine.run("mirror", "update", topic_name, "--retention", "30d")
    if settings and owner == "link":  # Operators own the values of a link.
        (advice,) = (each["detail"] for each in repo.plan().diagnostics("warning"))
    else:
        advice = repo.plan().error("a shorter retention deletes records", "and then change them back")["detail"]
    for attributes in ({owner: re.search(r"retention_ms = \d+", advice)[0]}, week):
        repo.declare(**attributes)
        repo.apply()
        repo.expect_no_changes()
    mirror = repo.engine.mirror
    wait_until(
        lambda: mirror(topic_name).retention_ms + mirror(topic_name).link_retention_ms == 604_800_000, "the retention"
    )
    if settings:
        repo.engine.run("failover", "link", "--yes")
        repo.expect_no_changes()


@pytest.mark.nightly
@pytest.mark.parametrize("settings", ["", OPERATORS], ids=["terraform", "operators"])
@pytest.mark.parametrize("code", ["REPAIR", "FAILOVER", "CANCEL", "FAILOVER_ALL", "PAUSE_LINK"])
def test_the_advice_of_status_works(
    repository, start_cluster, source_cluster, destination_cluster, topic_name, settings, code
):
    needs_outage = code in ("CANCEL", "FAILOVER_ALL", "PAUSE_LINK")
    repo = repository(source=start_cluster() if needs_outage else source_cluster)
    repo.provider_settings = settings
    engine, kept = repo.create().engine, ""
    if not needs_outage:
        produce.write(destination_cluster.bootstrap_servers, topic_name, [produce.Record(b"key", b"foreign")])
    else:
        repo.source.nodes[0].kill()
    if code == "CANCEL":
        repo.declare(mirror='status = "PROMOTED"\ntimeouts = { update = "2s" }')
        repo.apply(check=False)
    if code == "PAUSE_LINK":
        engine.run("failover", "link", "--yes")
        kept = "" if settings else 'status = "FAILED_OVER"'

    def advice():
        return next((step for found in engine.status().problems for step in found.actions if step.code == code), None)

    step = wait_until(advice, "the advice", deadline=120)
    attribute, _, after_command = step.terraform.partition(", ")
    if after_command or not attribute or (settings and step.is_for_operators):
        engine.run(*step.command.replace("--dry-run", "").split()[1:], "--yes")
    if not (settings and step.is_for_operators):
        repo.declare(*((attribute, kept) if code == "PAUSE_LINK" else ("", attribute)))
    repo.apply()
    wait_until(lambda: advice() is None, "the end of the problem")
    repo.expect_no_changes()


@pytest.mark.nightly
@pytest.mark.parametrize("command", ["mirror failover", "mirror reverse-and-start"])
def test_a_moved_topic_is_not_made_a_mirror_after_a_lost_state(repository, destination_cluster, topic_name, command):
    repo, local = repository(), destination_cluster
    repo.provider_settings = OPERATORS
    engine = repo.create(_BASE[0]).engine
    engine.run(*command.split(), topic_name, "--yes")
    repo.apply()
    engine.stop()
    topics.delete(local.bootstrap_servers, engine.state_topic)
    engine.start()
    repo.declare(_BASE[0] + 'config = { "mirror.topic.adopt" = "1" }')
    advice = repo.apply(check=False).error("Mirror topic has vanished")["detail"]

    add_records(local, topic_name, 5)
    repo.apply(f"-target={LINK}")
    engine.run(*advice.split("`")[-2].split()[1:])
    wait_for_state(engine, [topic_name], "ACTIVE")
    repo.apply()
    engine.run("mirror", "reverse-and-start", topic_name, "--yes", "--direction", "REMOTE_TO_LOCAL")
    repo.expect_no_changes()
    assert len(in_topic(repo.source, topic_name)) == 25


def test_a_link_gives_its_retention_to_all_mirror_topics(repository, destination_cluster, topic_name):
    repo, local = repository(), destination_cluster.bootstrap_servers
    engine, later = repo.create().engine, f"{topic_name}-later"
    repo.declare("retention_ms = -1")
    repo.apply()
    wait_until(lambda: engine.mirror(topic_name).link_retention_ms == -1, "the retention")
    repo.expect_no_changes()
    topics.create(repo.source.bootstrap_servers, later, is_empty=True)
    assert engine.create_mirror("link", later).link_retention_ms == -1
    engine.run("mirror", "update", later, "--retention", "3d", "--yes")
    topics.delete_records(repo.source.bootstrap_servers, topic_name, {0: 15})
    add_records(repo.source, topic_name, 1)
    engine.wait_until_caught_up(topic_name, repo.source)

    repo.declare("retention_ms = 86400000")
    assert repo.warnings("Old records may be deleted") == [
        f"1 mirror topic may delete old records at once: {topic_name}."
    ]
    repo.apply()
    wait_until(lambda: topics.settings(local, topic_name)["retention.ms"] == "86400000", "the setting")
    assert (topics.log_starts(local, topic_name), topics.settings(local, later)["retention.ms"]) == (
        {0: 0},
        "259200000",
    )
    engine.run("link", "update", "link", "--config", "mirror.topic.retention.ms=0", code=2)  # It asks first.
    engine.run("link", "update", "link", "--config", "mirror.topic.retention.ms=0", "--yes")
    wait_until(lambda: topics.log_starts(local, topic_name) == {0: 15}, "the log start of the source")


def test_a_promote_leaves_only_the_settings_that_differ_from_the_defaults(repository, destination_cluster, topic_name):
    repo, local = repository(), destination_cluster.bootstrap_servers
    engine = repo.create().engine
    topics.alter(repo.source.bootstrap_servers, topic_name, {"retention.ms": "1234567890"})
    repo.declare(mirror='status = "PROMOTED"')
    repo.apply()
    topics.create(local, f"{topic_name}-plain", is_empty=True)
    defaults, promoted = (topics.settings(local, name) for name in (f"{topic_name}-plain", topic_name))
    explicit = topics.own_settings(local, topic_name)
    assert explicit == {name: value for name, value in promoted.items() if defaults.get(name) != value}
    assert (explicit["retention.ms"], list(engine.mirror(topic_name).warnings)) == ("1234567890", [])


@pytest.mark.nightly
def test_the_provider_waits_for_a_new_engine(repository, start_engine):
    repo = repository(engine=start_engine())
    repo.engine.stop()
    repo.provider_settings = 'connect_timeout = "1s"\n'
    repo.declare(mirror=None)
    repo.plan().error("Cannot reach the engine")
    repo.provider_settings = 'connect_timeout = "2m"\n'
    repo.declare(mirror=None)
    apply = repo.start("apply", "-auto-approve")
    with pytest.raises(subprocess.TimeoutExpired):
        apply.wait(12)  # The default has ended by then.
    repo.engine.start()
    assert repo.finish(apply).code == 0


@pytest.mark.nightly
def test_a_converted_archive_keeps_its_records_and_what_exists_is_imported(repository, destination_cluster, topic_name):
    repo = repository()
    topics.create(repo.source.bootstrap_servers, topic_name, is_empty=True)
    add_records(repo.source, topic_name, 60)
    file = repo.directory / "mm2.properties"
    file.write_text(
        f"clusters = a, b\na.bootstrap.servers = {repo.source.bootstrap_servers}\nb.bootstrap.servers = b:1\n"
        f"a->b.enabled = true\na->b.topics = {topic_name}\nconfig.properties.exclude = retention.ms, retention.bytes\n"
    )
    repo.engine.create_link("a-to-b", repo.source.bootstrap_servers, topic_prefix="a.")
    converted = repo.engine.run("convert", str(file), "--import").stdout
    assert "was not synced" in converted
    repo.write(converted[converted.index('resource "clusterlink_link"') :])
    repo.apply()
    mirror = f"a.{topic_name}"
    wait_until(lambda: len(in_topic(destination_cluster, mirror)) == 60, "the copy")
    topics.delete_records(repo.source.bootstrap_servers, topic_name, {0: 60})
    add_records(repo.source, topic_name, 1)
    wait_until(lambda: topics.log_ends(destination_cluster.bootstrap_servers, mirror) == {0: 61}, "the next record")
    assert (repo.engine.mirror(mirror).link_retention_ms, len(in_topic(destination_cluster, mirror))) == (-1, 61)
