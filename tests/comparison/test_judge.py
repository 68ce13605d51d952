"""The judge finds each kind of fault, and excuses only what the direct run, a finding or a limit explains."""

import pytest

from tests.comparison import judge
from tests.comparison.adapters.serving import ALTERED, CREATED
from tests.comparison.library import registered
from tests.switchover.judge import Record, fault

# A marker is at offset 2.
A, B, C = LOG = [Record("", 0, offset, f"p:{number}") for number, offset in enumerate((0, 1, 3))]
MARKER = Record("", 0, 2, "\0\0\0\0\0-")


def _events(kind, *records):
    return [
        {"event": kind, "partition": each.partition, "offset": each.offset, "value": each.value} for each in records
    ]


def _position(offset):
    return {"event": "position", "partition": 0, "offset": offset}


def _failed(record):
    return {"event": "failed", "value": record.value, "error": "TIMED_OUT after 30 s"}


@pytest.mark.parametrize(
    ("acknowledged", "log", "kinds"),
    [
        (LOG, LOG, set()),
        (LOG, [A, C], {"lost"}),
        (LOG, [*LOG, C._replace(offset=4)], {"doubled"}),
        ([A, B], LOG, {"unexpected"}),
        ([B, A._replace(offset=3)], [B, A._replace(offset=3)], {"reordered"}),
        ([A, B._replace(offset=-1), C], LOG, {"acknowledged without an offset"}),
        ([A, B._replace(offset=0), C], LOG, {"acknowledged with a wrong offset"}),
    ],
)
def test_faults_of_a_producer(acknowledged, log, kinds):
    faults = judge.of_producer("p", _events("acknowledged", *acknowledged), log, is_transactional=False)
    assert judge.kinds(faults).keys() == kinds


@pytest.mark.parametrize(("is_transactional", "more"), [(False, set()), (True, {"unexpected"})])
def test_a_failed_record_may_be_written_unless_its_transaction_has_failed(is_transactional, more):
    events = [*_events("acknowledged", A, B), _failed(C)]
    faults = judge.of_producer("p", events, LOG, is_transactional=is_transactional)
    assert judge.kinds(faults).keys() == {"failed with TIMED_OUT", *more}


@pytest.mark.parametrize(
    ("events", "committed", "kinds"),
    [
        (_events("read", *LOG), {0: 4}, set()),
        ([*_events("read", A, B), _position(2), _position(3), *_events("read", C), _position(5)], {0: 5}, set()),
        (_events("read", A, C), {0: 4}, {"lost"}),
        (_events("read", A, B, B, C), {0: 4}, {"doubled"}),
        (_events("read", B, A, C), {0: 4}, {"reordered"}),
        (_events("read", A, B, MARKER, C), {0: 4}, {"unexpected"}),
        ([*_events("read", *LOG), _position(2)], {0: 4}, {"wrong positions"}),
        ([*_events("read", A), _position(2), *_events("read", B, C)], {0: 4}, {"wrong positions"}),
        (_events("read", *LOG), {0: 3}, {"wrong commits after the close"}),
        (_events("read", *LOG), {0: 6}, {"wrong commits after the close"}),
        (_events("read", *LOG), {}, {"wrong commits after the close"}),
        ([*_events("read", *LOG), {"event": "error", "error": "EOF: at port 1"}], {0: 4}, {"errors EOF"}),
        ([*_events("read", *LOG), {"event": "closed", "error": "Fenced('x')"}], {0: 4}, {"ended by Fenced"}),
    ],
)
def test_faults_of_a_consumer(events, committed, kinds):
    assert judge.kinds(judge.of_consumer(events, LOG, committed, {0: 5})).keys() == kinds


@pytest.mark.parametrize(
    ("copied", "kinds"),
    [
        (LOG, set()),
        ([A, C], {"copies lost"}),
        ([A, B, B, C], {"copies doubled"}),
        ([B, A, C], {"copies reordered"}),
        ([*LOG, MARKER], {"copies unexpected", "copies reordered"}),
    ],
)
def test_faults_of_copies(copied, kinds):
    output = [record._replace(offset=10 + index) for index, record in enumerate(copied)]
    assert judge.kinds(judge.of_copies(LOG, output)).keys() == kinds


@pytest.mark.parametrize(
    ("changed", "kinds"),
    [
        ({}, set()),
        ({"describe_altered_configs": {"value": CREATED}}, {"wrong results of describe_altered_configs"}),
        (
            {"alter_configs": {"error": "Unsupported"}, "describe_altered_configs": {"value": CREATED}},
            {"alter_configs failed with Unsupported"},
        ),
        ({"list_groups": {"value": False}}, {"wrong results of list_groups"}),
        ({"describe_cluster": {"value": 3}}, {"wrong results of describe_cluster"}),
    ],
)
def test_faults_of_an_admin_client(changed, kinds):
    values = {"create_topic": True, "describe_configs": CREATED, "alter_configs": True}
    values |= {"describe_altered_configs": ALTERED, "list_groups": True, "describe_cluster": 2}
    events = [
        {"event": "result", "call": call, **changed.get(call, {"value": value})} for call, value in values.items()
    ]
    assert judge.kinds(judge.of_admin(events, brokers=2)).keys() == kinds


@pytest.mark.parametrize(
    ("kind", "count", "worse"),
    [("doubled", 0, []), ("doubled", 9, []), ("doubled", 500, ["doubled"]), ("lost", 1, ["lost"])],
)
def test_a_difference_is_a_new_kind_of_fault_or_far_more_of_one(kind, count, worse):
    assert judge.differences(fault("doubled", [A, B]), fault(kind, [A] * count)) == worse


@pytest.mark.parametrize(
    ("kind", "client_id", "code"),
    [
        ("doubled", "app-lossy", "NO_IDEMPOTENCE"),
        ("lost", "app-lossy", None),
        ("doubled", "app", None),
        ("doubled", "lossy", None),
    ],
)
def test_a_finding_covers_only_its_client_and_its_kinds(kind, client_id, code):
    findings = [{"code": "NO_IDEMPOTENCE", "message": 'The client "app-lossy" writes without idempotence.'}]
    assert judge.announcement(kind, client_id, findings) == code


def test_no_limit_excuses_harm_to_records():
    limits = {"errors EOF": "Connections end.", "lost": "It happens."}
    assert [judge.limit(kind, limits) for kind in ("errors EOF", "errors Fenced", "lost")] == [
        "Connections end.",
        None,
        None,
    ]


def test_an_exemption_excuses_one_fault_of_its_roles_and_versions():
    def excused(role, kind):
        return [library.id for library in registered() if library.excuse(role, kind)]

    assert excused("consumer-cooperative-batches", "lost") == ["librdkafka-1.9.2"]
    assert excused("producer-transactional", "ended by producer")
    assert not excused("producer-transactional", "doubled")
    assert not excused("consumer-cooperative-batches", "stalls")
    assert not excused("consumer-default", "lost")
