"""A reverse that can be repeated, because the request names the wanted direction."""

import pytest

from clusterlink_engine.errors import FailedPreconditionError
from clusterlink_engine.lifecycle.commands.stopping import _will_have
from clusterlink_engine.model.resources import Direction, MirrorTopic, Phase, Stop
from tests.unit.engine.test_convert import MIRROR


def _mirror(phase: Phase, stop: Stop | None) -> MirrorTopic:
    return MIRROR.model_copy(update={"phase": phase, "stop": stop, "direction": Direction.REMOTE_TO_LOCAL})


@pytest.mark.parametrize(
    ("phase", "stop", "has_reversed", "has_present"),
    [
        (Phase.ACTIVE, None, False, True),
        (Phase.REVERSING, None, False, True),
        (Phase.PROMOTING, Stop.REVERSE_AND_START, True, None),
        (Phase.SEALING, Stop.REVERSE_AND_PAUSE, True, None),
        # The commands refuse these afterwards.
        (Phase.PROMOTING, Stop.PROMOTE, False, False),
        (Phase.STOPPED, Stop.FAILOVER, False, False),
    ],
)
def test_a_repeated_reverse_does_not_turn_it_back(
    phase: Phase, stop: Stop | None, has_reversed: bool, has_present: bool | None
) -> None:
    mirror = _mirror(phase, stop)
    assert _will_have(mirror, Direction.LOCAL_TO_REMOTE) is has_reversed
    if has_present is None:
        with pytest.raises(FailedPreconditionError, match="already in progress; cancel it first"):
            _will_have(mirror, Direction.REMOTE_TO_LOCAL)
    else:
        assert _will_have(mirror, Direction.REMOTE_TO_LOCAL) is has_present
