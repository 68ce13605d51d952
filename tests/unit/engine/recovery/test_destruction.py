"""The gate sends a request only if its reason covers it."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from clusterlink_engine.admin import destruction
from clusterlink_engine.admin.destruction import (
    NO_REASON,
    Fillers,
    FirstCopy,
    NeverWritten,
    OtherCopies,
    OwnerChose,
    Requested,
    SourceDeleted,
)
from clusterlink_engine.base.errors import BrokerRefusedError, Side
from clusterlink_engine.model import transitions
from clusterlink_engine.model.mirrors import Phase, TopicDisposal
from tests.support.stored import mirror_topic

_ID, _OTHER_ID = "1" * 32, "2" * 32
_FOLLOWS = mirror_topic(phase=Phase.ACTIVE)
_KEEPS = mirror_topic(phase=Phase.ACTIVE, kept_retention={"retention.ms": "30", "retention.bytes": "-1"})
_HIDDEN = _KEEPS.changed(config={"retention.ms": "99"})
_SEEDED = mirror_topic(phase=Phase.FINISHING, seeded_settings={"retention.ms": "-1"})
_FAILED, _FIRST_COPY = (mirror_topic(phase=phase, topic_id=_ID) for phase in (Phase.ACTIVE, Phase.SEEDING))


class _SentError(Exception):
    """The request has passed the gate."""


_CLUSTER = SimpleNamespace(
    side=Side.LOCAL, call=AsyncMock(side_effect=_SentError), call_controller=AsyncMock(side_effect=_SentError)
)


async def _passes(request):
    try:
        (refusal,) = (await request).values()
    except _SentError:
        return True
    except BrokerRefusedError as error:
        refusal = error
    assert refusal.name == "DESTRUCTION_REFUSED"
    return False


@pytest.mark.parametrize(
    ("reason", "passes"),
    [
        (Fillers(80), True),
        (Fillers(79), False),
        (SourceDeleted(80), True),
        (SourceDeleted(79), False),
        (OwnerChose(_FOLLOWS), False),
        (NO_REASON, False),
    ],
)
async def test_records(reason, passes):
    assert await _passes(destruction.delete_records(_CLUSTER, 1, {("t", 0): (80, reason)})) is passes


@pytest.mark.parametrize(
    ("reason", "passes"),
    [
        (Requested(mirror_topic(phase=Phase.DELETING, topic_id=_ID)), True),
        (Requested(mirror_topic(phase=Phase.DETACHING, topic_id=_ID)), False),
        (Requested(mirror_topic(phase=Phase.CLEARING, topic_id="", replaces=_ID)), False),
        (Requested(transitions.rebuild(_FAILED, "s", transitions.everything(_FAILED))), True),
        (Requested(transitions.rebuild(_FAILED, "s", {0: [(0, 1000)]})), False),
        (Requested(transitions.remove(_FIRST_COPY, TopicDisposal.DELETE_TOPIC)), True),
        (Requested(transitions.remove(_FIRST_COPY, TopicDisposal.KEEP_TOPIC)), False),
        (OtherCopies(_ID, _OTHER_ID, {0: 10, 1: 0}, {0: [(0, 10)]}), True),
        (OtherCopies(_OTHER_ID, _ID, {0: 10}, {0: [(0, 10)]}), False),
        (OtherCopies(_ID, _OTHER_ID, {0: 10, 1: 1}, {0: [(0, 10)]}), False),
        (
            OtherCopies(
                _ID, _OTHER_ID, {0: 10}, {0: [(2, 5)]}, set_aside={0: [(0, 2), (5, 8)]}, given_up={0: [(8, 10)]}
            ),
            True,
        ),
        (OtherCopies(_ID, _OTHER_ID, {0: 10}, {0: [(2, 5)]}, set_aside={0: [(5, 10)]}), False),
        (OtherCopies(_ID, _OTHER_ID, {0: 11}, {0: [(0, 5)]}, given_up={0: [(5, 10)]}), False),
        (OtherCopies(_ID, _ID, {0: 10}, {0: [(0, 10)]}), False),
        (Requested(mirror_topic(phase=Phase.DELETING, topic_id=_ID, source_topic_id=_ID)), False),
        (NeverWritten(_ID, {0: 0}), True),
        (NeverWritten(_ID, {0: 0, 1: 1}), False),
        (NO_REASON, False),
    ],
)
async def test_topics(reason, passes):
    assert await _passes(destruction.delete_topic(_CLUSTER, _ID, reason)) is passes


@pytest.mark.parametrize(
    ("changes", "reason", "passes"),
    [
        ({"retention.ms": "-1", "cleanup.policy": "delete", "segment.ms": "1"}, NO_REASON, True),
        ({"retention.ms": "1"}, NO_REASON, False),
        ({"retention.bytes": None}, NO_REASON, False),
        ({"cleanup.policy": "delete,compact"}, NO_REASON, False),
        ({"delete.retention.ms": "0"}, NO_REASON, False),
        ({"delete.retention.ms": "0"}, FirstCopy(mirror_topic(phase=Phase.SEEDING)), True),
        ({"delete.retention.ms": "0"}, FirstCopy(_FOLLOWS), False),
        ({"cleanup.policy": "compact"}, OwnerChose(_FOLLOWS, {"cleanup.policy": "compact"}), True),
        ({"cleanup.policy": "compact"}, OwnerChose(_FOLLOWS, {"cleanup.policy": "delete"}), False),
        ({"retention.ms": "1"}, OwnerChose(_FOLLOWS, {"retention.ms": "1"}), True),
        ({"retention.ms": "1"}, OwnerChose(_KEEPS, {"retention.ms": "1"}), False),
        ({"retention.ms": None}, OwnerChose(_KEEPS), False),
        ({"retention.ms": "30"}, OwnerChose(_KEEPS), True),
        ({"retention.ms": "30"}, OwnerChose(_HIDDEN), True),
        ({"retention.ms": None}, OwnerChose(_SEEDED), True),
    ],
)
async def test_settings(changes, reason, passes):
    assert await _passes(destruction.alter_topics(_CLUSTER, {"t": (changes, reason)})) is passes
