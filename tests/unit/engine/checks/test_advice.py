"""What commands say about mistakes and consequences, with the engine in memory."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from clusterlink_engine.api.previews import consequences
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.checks.facts.preview import RemovalRequest
from clusterlink_engine.cli import main
from clusterlink_engine.model.properties import check_config
from clusterlink_proto import v1
from tests.support.fake_advice import consequences_of, described
from tests.support.fake_engine import FakeEngine


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeEngine]:
    """Provide an engine with a link and a mirror topic. The commands use it."""
    engine = FakeEngine().start()
    engine.links["dr"] = v1.Link(name="dr")
    engine.topics["orders"] = mirror()
    monkeypatch.setenv("CLUSTERLINK_ENDPOINT", engine.endpoint)
    yield engine
    engine.stop()


def mirror(state: str = "ACTIVE") -> v1.MirrorTopic:
    return v1.MirrorTopic(
        link="dr",
        name="orders",
        source_topic="orders",
        state=v1.MirrorTopicState.Value(f"MIRROR_TOPIC_STATE_{state}"),
        direction=v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL,
    )


def automatic(*filters: tuple[str, str, str]) -> v1.Link:
    link = v1.Link(name="dr")
    link.auto_create_mirror_topics.enable = True
    for name, pattern, kind in filters:
        link.auto_create_mirror_topics.filters.add(name=name, pattern_type=pattern, filter_type=kind)
    return link


def codes(link: v1.Link, **request: object) -> set[str]:
    results = [v1.MirrorTopicResult(mirror_topic=mirror())]
    return {one.code for one in consequences_of(v1.ChangeMirrorTopicsRequest(**request), results, {"dr": link})}


def test_a_deletion_says_whether_the_link_creates_the_mirror_topic_again() -> None:
    delete = {"action": v1.MIRROR_TOPIC_ACTION_DELETE, "topic_disposal": v1.TOPIC_DISPOSAL_DELETE_TOPIC}
    every = ("*", "LITERAL", "INCLUDE")
    assert codes(automatic(every), **delete) == {"TOPIC_DELETED", "CREATED_AGAIN"}
    assert codes(automatic(every, ("ord", "PREFIXED", "EXCLUDE")), **delete) == {"TOPIC_DELETED"}
    assert codes(v1.Link(name="dr"), **delete) == {"TOPIC_DELETED"}


def test_a_topic_that_is_kept_has_the_settings_of_a_mirror(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.main(["mirror", "delete", "orders"]) == 0
    printed = capsys.readouterr()
    assert printed.out.splitlines()[1].split() == ["orders", "done"]
    assert printed.err.startswith("1 mirror topic deleted.\n")
    assert "such as retention.ms=-1" in printed.err
    assert not consequences(RemovalRequest([described(mirror("STOPPED"))]))


def test_a_failed_mirror_topic_names_the_commands_that_help(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str]
) -> None:
    engine.fail_mirror_topic("orders")
    assert main.main(["mirror", "resume", "orders"]) == 1
    assert (
        "`clusterlink mirror repair --differences recopy orders --link dr` continues it if that is exact"
        in capsys.readouterr().out
    )


def test_a_link_that_does_not_exist_is_an_error_in_a_list(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str]
) -> None:
    del engine.topics["orders"]
    assert main.main(["mirror", "list", "--link", "dr"]) == 0
    assert main.main(["mirror", "list", "--link", "rd"]) == 1
    assert capsys.readouterr().err == "clusterlink: There is no link rd.\n"


def test_a_password_for_a_link_without_sasl_is_an_error(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    assert main.main(["link", "update", "dr", "--password-file", str(tmp_path / "missing")]) == 2
    assert "the link dr does not use SASL" in capsys.readouterr().err


def test_a_new_password_in_the_environment_is_a_change(engine: FakeEngine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CLUSTERLINK_REMOTE_PASSWORD", "new")
    assert main.main(["link", "update", "dr"]) == 2
    engine.passwords["dr"] = []
    remote = engine.links["dr"].remote_cluster
    remote.security_protocol, remote.sasl.mechanism, remote.sasl.username = "SASL_SSL", "PLAIN", "u"
    assert main.main(["link", "update", "dr"]) == 0
    assert engine.passwords["dr"] == ["new"]


@pytest.mark.parametrize("kind", ["topics", "groups"])
def test_an_update_changes_only_the_filters_that_it_names(engine: FakeEngine, kind: str) -> None:
    def filters_after(*arguments):
        assert main.main(["link", *arguments]) == 0
        link = engine.links["new"]
        found = link.auto_create_mirror_topics.filters if kind == "topics" else link.consumer_offset_sync.group_filters
        return [f"{entry.filter_type} {entry.pattern_type} {entry.name}" for entry in found]

    include, exclude = f"--include-{kind}", f"--exclude-{kind}"
    filters_after("create", "new", "--remote-bootstrap-server", "b:1", include, "a*", exclude, "regex:.*tmp")
    assert filters_after("update", "new", include, "b*") == ["INCLUDE PREFIXED b", "EXCLUDE REGEX .*tmp"]
    assert filters_after("update", "new", exclude, "bx") == ["INCLUDE PREFIXED b", "EXCLUDE LITERAL bx"]
    assert filters_after("update", "new", exclude, "") == ["INCLUDE PREFIXED b"]


def test_names_select_topics_and_groups(engine: FakeEngine, capsys: pytest.CaptureFixture[str]) -> None:
    create = ("link", "create", "new", "--remote-bootstrap-server", "b:1")
    assert main.main([*create, "--exclude-topics", "x"]) == 2
    assert "--exclude-topics needs --include-topics" in capsys.readouterr().err
    selected = ("--include-topics", "shop.*,orders", "--exclude-topics", "shop.tmp*", "--include-groups", "*")
    assert main.main([*create, *selected]) == 0
    link = engine.links["new"]
    assert [
        (entry.name, entry.pattern_type, entry.filter_type) for entry in link.auto_create_mirror_topics.filters
    ] == [
        ("shop.", "PREFIXED", "INCLUDE"),
        ("orders", "LITERAL", "INCLUDE"),
        ("shop.tmp", "PREFIXED", "EXCLUDE"),
    ]
    assert [(entry.name, entry.pattern_type) for entry in link.consumer_offset_sync.group_filters] == [("*", "LITERAL")]
    assert (link.auto_create_mirror_topics.enable, link.consumer_offset_sync.enable) == (True, True)


def test_wrong_filters_get_an_example(engine: FakeEngine, capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    file = tmp_path / "filters.json"
    for text in ('[{"name": "shop."}]', "shop."):
        file.write_text(text)
        assert main.main(["link", "update", "dr", "--topic-filters-json-file", str(file)]) == 2
        assert 'write it as {"topicFilters": [{"name": "shop.", "patternType"' in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("consumer.offset.synch.enable", "did you mean consumer.offset.sync.enable (attribute consumer_offset_sync"),
        ("replica.fetch.max.byte", r"did you mean replica.fetch.max.bytes\?"),
        ("nonsense", "use one of replica.fetch.max.bytes, "),
        ("ssl.truststore.location", "keytool"),
    ],
)
def test_a_mistyped_property_gets_a_suggestion(name: str, words: str) -> None:
    with pytest.raises(InvalidArgumentError) as refused:
        check_config({name: "1"}, "link.config")
    assert words.replace("\\", "") in str(refused.value)


@pytest.mark.parametrize(
    "arguments",
    [["mirror", "create", "x", "--link", "dr", "--replication-factor", "9" * 20], ["mirror", "describe", "\udcff"]],
)
def test_an_impossible_value_is_an_error_of_the_arguments(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], arguments: list[str]
) -> None:
    assert main.main(arguments) == 2
    assert capsys.readouterr().err.startswith("clusterlink: an argument has an impossible value: ")


def test_a_failover_says_that_consumers_cannot_continue(engine: FakeEngine, capsys: pytest.CaptureFixture[str]) -> None:
    """Otherwise operators notice only when all consumers begin at the start of their topics."""
    warning = "The link dr does not copy the offsets of consumer groups"
    command = "`clusterlink link update dr --include-groups '*'`"
    for arguments in (["failover", "orders", "--dry-run"], ["promote", "--link", "dr", "--all", "--dry-run"]):
        engine.topics["orders"] = mirror()
        assert main.main(["mirror", *arguments]) == 0
        printed = capsys.readouterr().err
        assert warning in printed
        assert command in printed
        engine.topics["orders"] = mirror("SOURCE_UNAVAILABLE")
        assert main.main(["mirror", *arguments]) == 0
        printed = capsys.readouterr().err
        assert warning in printed
        assert command not in printed  # The source cannot tell the offsets.
    synced = v1.Link(name="dr")
    synced.consumer_offset_sync.enable = True
    assert codes(synced, action=v1.MIRROR_TOPIC_ACTION_FAILOVER) == {"IRREVERSIBLE"}


def test_a_topic_that_was_failed_over_is_not_deleted(engine: FakeEngine, capsys: pytest.CaptureFixture[str]) -> None:
    """The engine's reason names values of the API, which the command does not have."""
    engine.topics["orders"] = mirror("STOPPED")
    engine.topics["orders"].stop = v1.MIRROR_TOPIC_STOP_FAILOVER
    assert main.main(["mirror", "delete", "orders", "--delete-topic", "--yes"]) == 1
    printed = capsys.readouterr().out
    assert "Omit --delete-topic to delete only the mirror topic." in printed
    assert "orders" in engine.topics


def test_a_new_link_needs_an_address(engine: FakeEngine, capsys: pytest.CaptureFixture[str]) -> None:
    assert main.main(["link", "create", "new"]) == 2
    assert "add --remote-bootstrap-server" in capsys.readouterr().err
