"""When a batch without a response can no longer be appended."""

import pytest

from clusterlink_engine.core.late_batches import LateBatches

_NOW, _DAY = 10**12, 86_400_000


def test_an_earlier_owner_cannot_have_read_further_than_the_source_can_be_read_now():
    late = LateBatches(is_settled=False)
    late.log_seen(100, _NOW)
    assert late.may_arrive
    late.source_seen(120, _NOW)
    late.log_seen(110, _NOW, has_appended=True)
    assert late.may_arrive
    late.source_seen(500, _NOW)
    late.log_seen(120, _NOW, has_appended=True)
    assert not late.may_arrive


@pytest.mark.parametrize(("has_appended", "may_arrive"), [(True, True), (False, False)])
def test_old_records_stay_in_doubt_if_they_were_sent_twice(has_appended, may_arrive):
    """The broker soon forgets their producer, and then accepts any sequence."""
    late = LateBatches(is_settled=True)
    late.source_seen(120, _NOW)
    late.given_up(120)
    late.log_seen(120, _NOW - _DAY, has_appended=has_appended)
    assert late.may_arrive is may_arrive
    late.log_seen(121, _NOW, has_appended=True)
    assert not late.may_arrive
