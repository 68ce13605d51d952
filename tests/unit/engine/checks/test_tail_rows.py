"""The tail of a former source takes one row of `status` while the engine sets it aside."""

from datetime import UTC, datetime

from clusterlink_engine.checks.screens.disasters import FAILED_OVER, Clusters, Disaster, _losses
from clusterlink_engine.model.former_source import FormerSource
from clusterlink_engine.model.lost_records import Part, RecordStatus
from clusterlink_engine.model.record_totals import RecordTotal

_ASIDE = Part("orders", RecordStatus.REPLAYABLE, 692, set_name="first")
_LEFT = Part("orders", RecordStatus.LEFT_BEHIND, 46)


def _rows(*parts, obstacle="", is_up=True):
    source = FormerSource(738, 738, True, datetime.now(UTC), 1000, is_written=is_up, obstacle=obstacle)
    disaster = Disaster(
        FAILED_OVER, 1, RecordTotal({"orders": 46}), is_source_up=is_up, former_sources={"orders": source}, parts=parts
    )
    return {row[0]: row[1] for row in _losses(disaster, Clusters("west", [], ["east"]), 2000)}


def test_the_rest_is_counted_in_the_row_of_the_sets():
    assert _rows(_ASIDE, _LEFT) == {"Set aside": "692 records of orders, and growing. About 46 to go."}


def test_records_are_left_behind_unless_the_engine_is_setting_them_aside():
    assert list(_rows(_LEFT)) == ["Left behind"]
    assert list(_rows(_ASIDE, _LEFT, is_up=False)) == ["Left behind", "Set aside"]
    assert list(_rows(_ASIDE, _LEFT, obstacle="the bound is reached")) == ["Left behind", "Set aside", "AT RISK"]
