"""Which offsets a group takes from the other active site."""

import pytest

from clusterlink_engine.admin.group_offsets import Committed
from clusterlink_engine.sync.two_sites import Following

_KEY = ("orders", 0)


@pytest.mark.parametrize(
    "rounds",
    [
        pytest.param([(100, 95, "", True), (120, 100, "", True)], id="forward"),
        pytest.param([(90, 95, "", False), (90, 95, "members", True)], id="back only with members"),
        pytest.param([(95, 95, "", True), (100, 10, "", False), (100, 10, "", False), (101, 10, "", True)], id="reset"),
        pytest.param([(95, 95, "", True), (95, None, "", True)], id="mirror rebuilt"),
        pytest.param([(100, None, "void", False), (100, 20, "", False), (130, 20, "", True)], id="topic created again"),
    ],
)
def test_only_progress_at_the_other_site_moves_a_group(rounds):
    following = Following()
    for theirs, ours, note, is_taken in rounds:
        taken = following.taken(
            "group",
            {_KEY: Committed(theirs, "")},
            {} if ours is None else {_KEY: Committed(ours, "")},
            has_members_there=note == "members",
            void=[_KEY] if note == "void" else [],
        )
        assert bool(taken) is is_taken, (theirs, ours)
