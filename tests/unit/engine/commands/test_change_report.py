"""What commands for many mirror topics say."""

from google.protobuf.timestamp_pb2 import Timestamp

from clusterlink_engine.cli.mirror import change_report
from clusterlink_engine.cli.mirror.change_report import UNFINISHED
from clusterlink_proto import v1
from clusterlink_proto.operations.table import OPERATIONS, Verb

FAILOVER = OPERATIONS[Verb.FAILOVER]
NOON = Timestamp(seconds=1_800_000_000)


def lag(records: int, partitions: int = 1) -> v1.MirrorLag:
    return v1.MirrorLag(records=records, partitions=partitions, as_of=NOON, age_ms=12_000)


def mirror(name: str = "orders", state: str = "ACTIVE", **fields: object) -> v1.MirrorTopic:
    values = {"direction": v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL, "lag": lag(5), **fields}
    return v1.MirrorTopic(name=name, state=v1.MirrorTopicState.Value(f"MIRROR_TOPIC_STATE_{state}"), **values)  # type: ignore[arg-type]


def done(found: v1.MirrorTopic) -> v1.MirrorTopicResult:
    return v1.MirrorTopicResult(name=found.name, mirror_topic=found)


def failed(name: str, reason: str = "MIRROR_TOPIC_FAILED") -> v1.MirrorTopicResult:
    return v1.MirrorTopicResult(name=name, mirror_topic=mirror(name), reason=reason, message=f"{name} is broken.")


def test_a_preview_adds_up_what_is_missing() -> None:
    ready = [mirror("a", lag=lag(21_000, 30)), mirror("b", lag=lag(502))]
    lines = change_report.preview(FAILOVER, "dr", ready).splitlines()
    assert lines[0] == "Failover of 2 mirror topics of the link dr."
    assert lines[1].startswith(
        "21,502 records of 31 partitions are missing as of 2027-01-15 08:00:00 UTC (12 s before)."
    )
    assert change_report.preview(FAILOVER, "", ready[:1]).startswith("Failover of the mirror topic a.\n")


def test_a_summary_says_if_more_was_lost_than_the_preview_said() -> None:
    stopped = mirror(state="STOPPED", stop=v1.MIRROR_TOPIC_STOP_FAILOVER, missing_at_failover=lag(7))
    results = [done(stopped), failed("b")]
    text = change_report.summary(FAILOVER, results, {"orders": mirror(lag=lag(5))})
    assert text.startswith("1 mirror topic failed over, 1 failed. 7 records of 1 partition are missing as of ")
    assert text.endswith("These are 2 more than in the preview, because the source has received records since then.")
    assert "more than" not in change_report.summary(FAILOVER, results, {"orders": mirror(lag=lag(7))})


def test_what_failed_is_at_the_end_of_the_table() -> None:
    waiting = v1.MirrorTopicResult(name="c", mirror_topic=mirror("c"), reason=UNFINISHED, message="for x")
    rows = change_report.rows([failed("a"), waiting, done(mirror("d")), done(mirror("b"))])
    assert [row[:2] for row in rows] == [("d", "done"), ("b", "done"), ("c", "waiting"), ("a", "failed")]
    assert rows[-1][2:] == ("ACTIVE", "5 records, 12 s ago", "a is broken.")
