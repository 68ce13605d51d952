"""What the preview of a promote, reverse or failover says about applications."""

import time

import pytest

from clusterlink_proto import v1
from tests.support.fake_advice import with_texts


def _preview(action, *groups, written_ago=600, error="", lag=None, **options):
    mirror = v1.MirrorTopic(name="t", source_topic="t", link="dr", state=v1.MIRROR_TOPIC_STATE_ACTIVE, lag=lag)
    mirror.last_write_at.FromSeconds(int(time.time()) - written_ago)
    results = [v1.MirrorTopicResult(name="t", mirror_topic=mirror)]
    response = v1.ChangeMirrorTopicsResponse(results=results, groups=groups, groups_error=error)
    request = v1.ChangeMirrorTopicsRequest(action=f"MIRROR_TOPIC_ACTION_{action}", options=v1.StopOptions(**options))
    return with_texts(response, request, {})


@pytest.mark.parametrize(
    ("action", "options", "codes"),
    [
        ("PROMOTE", {}, ["LAST_WRITE"]),
        ("PROMOTE", {"written_ago": 5}, ["LAST_WRITE", "PRODUCERS_MAY_RUN"]),
        ("PROMOTE", {"written_ago": 5, "block_producers": True}, ["LAST_WRITE"]),
        ("PROMOTE", {"written_ago": 5, "quiet_for_ms": 1000}, ["LAST_WRITE"]),
        ("REVERSE_AND_START", {"written_ago": 5}, ["LAST_WRITE"]),
        ("FAILOVER", {"written_ago": 5}, []),
        ("PAUSE", {"written_ago": 5}, []),
    ],
)
def test_only_an_unguarded_promote_warns_of_recent_writes(action, options, codes):
    assert [said.code for said in _preview(action, **options).applications] == codes


def test_a_group_that_may_skip_records_is_severe():
    group = v1.AffectedGroup(name="a\nb", records=-1, offsets_age_ms=4000, may_skip_records=True)
    listing, unknown = _preview("FAILOVER", group, error="no coordinator").applications
    assert listing.severe
    assert listing.text.splitlines() == [
        "Consumer groups continue at their copied offsets:",
        '  "a\\nb" has offsets that are 4 s old, and repeats what it has read since; it MAY SKIP RECORDS',
    ]
    assert unknown.text == "Not all consumer groups are known: no coordinator"


def test_a_long_list_of_groups_is_cut():
    groups = [v1.AffectedGroup(name=f"g{number}", synchronized=number > 0, records=number) for number in range(12)]
    lines = _preview("PROMOTE", *groups).applications[1].text.splitlines()
    assert lines[1:3] == [
        "  g0 has processed everything; the link does not copy its offsets",
        "  g1 has 1 record left; the operation waits for it",
    ]
    assert lines[11:] == ["  and 2 more groups"]


def test_the_preview_says_that_the_source_is_a_mirror():
    lag = v1.MirrorLag(as_of={"seconds": 1_800_000_000}, source_is_mirror=True)
    assert "The source is itself a mirror" in _preview("FAILOVER", lag=lag).lag_text
