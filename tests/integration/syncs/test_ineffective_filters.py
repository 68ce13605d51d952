"""Nothing that a user has configured is silently without effect."""

import json

import pytest

from clusterlink_engine.cli import main
from tests.support import topics
from tests.support.waiting import wait_until


def _said(printed):
    return " ".join((printed.stdout + printed.stderr).split())


def test_a_file_of_group_filters_that_leaves_the_sync_off(start_engine, source_cluster, tmp_path):
    file = tmp_path / "groups.json"
    file.write_text(json.dumps({"groupFilters": [{"name": "*", "patternType": "LITERAL", "filterType": "INCLUDE"}]}))
    engine, note = start_engine(), "The group filters have no effect, so no offsets are copied."
    source = ("--remote-bootstrap-server", source_cluster.bootstrap_servers)
    options = ("--consumer-group-filters-json-file", str(file), "--config", "consumer.offset.sync.enable=false")
    assert note in _said(engine.run("link", "create", "link", *source, *options))
    assert note in _said(engine.run("status"))
    assert note not in _said(engine.run("link", "update", "link", "--config", "consumer.offset.sync.enable=true"))
    assert note not in _said(engine.run("status"))


@pytest.mark.nightly
def test_a_filter_that_matches_only_mirror_topics(start_engine, source_cluster, destination_cluster, topic_name):
    topics.create(source_cluster.bootstrap_servers, topic_name)
    first = start_engine()
    first.create_link("link", source_cluster.bootstrap_servers)
    first.create_mirror("link", topic_name)
    first.wait_until_caught_up(topic_name, source_cluster)

    second, note = start_engine(source_cluster.bootstrap_servers), "These filters match only mirror topics"
    source = ("--remote-bootstrap-server", destination_cluster.bootstrap_servers, "--config", "cluster.link.prefix=b.")
    assert note in _said(second.run("link", "create", "link", *source, "--include-topics", f"{topic_name}*"))
    wait_until(lambda: note in _said(second.run("status")), "the status to name the filter")


def test_a_repeated_key_and_an_error_name_their_file(fake_engine, tmp_path, capsys):
    file = tmp_path / "topics.json"
    command = ["link", "create", "link", "--remote-bootstrap-server", "a:1", "--engine", fake_engine.endpoint]
    file.write_text('{"topicFilters": [{"name": "orders", "name": "payments"}]}')
    main.main([*command, "--topic-filters-json-file", str(file)])
    warning = f'{file}: a JSON object has the key "name" more than once, and only the last value counts.'
    assert warning in capsys.readouterr().err
    file.write_text('{"topicFilters": [{"name": "orders",}]}')
    assert main.main([*command, "--topic-filters-json-file", str(file)]) == 2
    assert f"{file}: auto.create.mirror.topics.filters: the value is invalid" in capsys.readouterr().err
