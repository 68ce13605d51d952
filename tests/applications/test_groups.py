"""Settings of groups, and what is special about share groups."""

import pytest

from tests.applications import group_settings
from tests.applications.move import EXACT
from tests.applications.tools import ConsumerGroup, ShareGroup
from tests.support import cutover
from tests.support.clusters import DESTINATION
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly


@pytest.mark.parametrize(
    ("kind", "name", "values"),
    [
        (ConsumerGroup, "consumer.session.timeout.ms", ["50000", "55000"]),
        (ShareGroup, "share.auto.offset.reset", ["earliest", "latest"]),
    ],
    ids=["ConsumerGroup", "ShareGroup"],
)
def test_settings_are_copied_changed_and_removed(new_move, kind, name, values):
    move = new_move(kind)
    group = move.application.group
    move.link()
    move.work(30, 1)
    for value in [*values, None]:
        group_settings.alter(move.source, group, {name: value})
        wanted = {name: value} if value else {}
        wait_until(
            lambda wanted=wanted: group_settings.own(move.destination, group) == wanted,
            f"the settings {wanted}",
            pause=0.2,
        )
    assert not cutover.offset_errors(move.engine)


def test_a_share_group_that_has_finished_repeats_nothing_after_a_reverse_and_a_failback(new_move):
    """Kafka reports a start offset below the last acknowledged records, on both clusters."""
    move = new_move(ShareGroup)
    move.link("--mode", "BIDIRECTIONAL")
    move.work(150, 1)
    move.application.stop()
    for direction in ("LOCAL_TO_REMOTE", "REMOTE_TO_LOCAL"):
        move.run("reverse-and-start", "--direction", direction)
        assert not move.warnings()
        assert move.finish() == EXACT
        move.source, move.destination = move.destination, move.source


@pytest.mark.parametrize("kind", [ConsumerGroup, ShareGroup])
def test_a_group_continues_on_a_mirror_topic_with_another_name(new_move, kind):
    move = new_move(kind)
    move.link(suffix="-v2")
    move.work(150, 1)
    move.application.stop()
    move.run("promote")
    assert not move.warnings()
    assert move.finish() == EXACT


@pytest.mark.parametrize("version", ["4.1.2", "3.9.2"])
def test_a_share_group_is_named_if_the_destination_cannot_set_its_start_offsets(start_cluster, new_move, version):
    """`start_cluster` comes first, so that its cluster still runs when `new_move` deletes the topics."""
    move = new_move(ShareGroup, destination=start_cluster(version, past=DESTINATION))
    quoted = f'share group "{move.application.group}"'
    move.link()
    move.work(600, 0.2)
    move.application.stop()
    assert quoted in wait_until(lambda: cutover.offset_errors(move.engine)["SHARE_GROUPS_UNSUPPORTED"], "the error")
    move.engine.promote(topic := move.application.input)
    cutover.wait_for_detail(move.engine, topic, "repeat the command with --ignore-groups")
    move.run("promote", "--ignore-groups")
    assert [warning.code for warning in move.warnings() if quoted in warning.message] == ["OFFSETS_REFUSED"]
