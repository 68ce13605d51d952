"""Operators and accidents on real clusters. No sequence of them may break one of eight invariants."""

from pathlib import Path

import pytest

from tests.operators import campaign, repertoire
from tests.operators.pairs import Pairs
from tests.operators.play import Play, lines_of, perform_written
from tests.operators.scenes import Scene
from tests.operators.snapshot import LOCAL, REMOTE, Place, Violation
from tests.support import seed, topics
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


_PLAYS = sorted(Path(__file__).with_name("plays").glob("*.txt"))
_MIRRORED = """
create shop-1 on remote empty
write shop-1 on remote
clusterlink link create dr --remote-bootstrap-server $REMOTE
clusterlink mirror create shop-1 --link dr
"""


@pytest.mark.nightly(but="^last-copies")
@pytest.mark.parametrize("file", _PLAYS, ids=lambda file: file.stem)
def test_a_written_play(stage, file):
    perform_written(stage, *Scene.of(file.read_text().splitlines()))


@pytest.mark.nightly
@pytest.mark.parametrize("is_taken_back", [False, True])
def test_a_deletion_waits_for_its_cluster_unless_a_detach_takes_it_back(stage, is_taken_back):
    (file,) = [file for file in _PLAYS if file.stem == "deletion-in-an-outage"]
    play = Play(stage, Scene())
    for line in lines_of(file.read_text()):
        play.do(line)
    assert play.command.printed.code == 1
    assert "stays in effect" in play.command.printed.stdout + play.command.printed.stderr
    if is_taken_back:
        play.do("clusterlink mirror delete shop-1 --yes")
        assert play.command.printed.code == 0
    play.do("mend network")
    wait_until(lambda: "shop-1" not in stage.look().mirrors, "the mirror topic to be gone")
    assert (Place("shop-1", REMOTE) in stage.look().logs) == is_taken_back


def test_the_ledger_notices_what_happens_behind_its_back(stage):
    play = Play(stage, Scene())
    play.perform(lines_of(_MIRRORED))

    play.max_wait = 0
    topics.alter(stage.clusters[REMOTE].bootstrap_servers, "shop-1", {"retention.bytes": "5000000"})
    wait_until(
        lambda: topics.settings(stage.clusters[REMOTE].bootstrap_servers, "shop-1")["retention.bytes"] == "5000000",
        "the broker to learn of the setting",
    )
    with pytest.raises(Violation, match=r"shop-1 on remote \(normal\) has retention.bytes=5000000, not -1"):
        play.do("wait")

    play.stage.engine.pause("shop-1")
    topics.delete_records(stage.clusters[LOCAL].bootstrap_servers, "shop-1", {0: 2})
    with pytest.raises(Violation, match=r"shop-1 on local has lost 0@0, 0@1 .* 0 of them are on no cluster"):
        play.do("wait")


@pytest.mark.nightly
def test_the_ledger_notices_a_last_copy_that_is_not_set_aside(stage, monkeypatch):
    monkeypatch.setattr(stage, "read_set_aside", set)
    play = Play(stage, Scene())
    for line in [*lines_of(_MIRRORED), "clusterlink mirror failover shop-1 --yes", "write shop-1 on local"]:
        play.do(line)
    with pytest.raises(Violation, match=r"shop-1 on local has lost 0@3, 0@4, 0@5 .* not set aside"):
        play.do("clusterlink failover dr --undo --yes")


def test_every_command_has_its_effect_and_loses_no_record(stage):
    play, pairs = Play(stage, Scene()), Pairs()
    for line in lines_of(Path(__file__).with_name("every-command.txt").read_text()):
        if " acknowledge " in line:  # The engine looks at former sources only every few seconds.
            wait_until(lambda: stage.engine.mirror("shop-b").former_source.unacknowledged_records, "the new records")
        assert play.do(line), "\n".join(play.transcript)
        pairs.count(play)
    play.perform([])
    assert {move for _, move in pairs.possible - pairs.missing} == set(repertoire.moves())


def test_a_few_drawn_plays(stage):
    pairs = campaign.draw(stage, seed=seed.SEED, max_plays=2)
    assert len(pairs.missing) < 0.8 * len(pairs.possible), pairs.report()


@pytest.mark.nightly(effort=10)
@pytest.mark.timeout(14400)
def test_all_pairs_of_options_and_commands(stage, capsys):
    pairs = campaign.draw(stage, seed=f"all-{seed.SEED}", max_plays=250)
    with capsys.disabled():
        print(f"\n{pairs.report()}")  # noqa: T201 - the result of the test
    assert not pairs.missing
