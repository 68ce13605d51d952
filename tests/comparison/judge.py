"""Judge one run against its final logs, and compare two runs. Nothing here does I/O.

A fault is a text of `tests.switchover.judge.fault`: a number, a kind and examples.
"""

import re
from bisect import bisect_right
from collections import Counter, defaultdict

from tests.comparison.adapters.serving import ALTERED, CREATED, INCREMENTED
from tests.switchover import judge
from tests.switchover.judge import Record, fault

_FAILED = "failed with "

# Kinds of faults that a finding covers, of the clients that it names. By its code and by words of its message.
_ANNOUNCED = {
    ("ACKS_ZERO", ""): ("lost", "doubled", "reordered", _FAILED),
    ("INEXACT_LIBRARY", "fail sends"): (_FAILED,),
    ("INEXACT_LIBRARY", "loses records"): ("lost",),
    ("INEXACT_LIBRARY", "markers"): ("unexpected",),
    ("INEXACT_LIBRARY", "reorders"): ("reordered",),
    ("INEXACT_LIBRARY", "twice"): ("doubled", "copies doubled", "errors "),
    ("NO_IDEMPOTENCE", ""): ("doubled", "reordered", _FAILED),
}

# Differences that the design of the gateway implies for every library, by the beginning of their kind.
LIMITS = {
    "wrong results of describe_cluster": "After a switchover, the brokers of both clusters are listed.",
    **dict.fromkeys(
        ("errors REBALANCE_IN_PROGRESS", "errors RebalanceInProgressException"),
        "A switchover is one rebalance, and an explicit commit can fail during any rebalance.",
    ),
}

# No limit excuses other kinds, because they harm records or committed offsets.
_HARMLESS = ("errors ", "wrong results of ", "acknowledged without an offset")

RESTARTED = "restarts"
_NEEDS_RESTART = (RESTARTED, "ended by ", "stalls", "stops of the commits", "hangs in the close")

# Chance decides how many records a fault hits. More than this factor, and more than this number, is no chance.
_FACTOR, _MANY = 10, 100

_RETENTIONS = {"create_topic": CREATED, "alter_configs": ALTERED, "incremental_alter_configs": INCREMENTED}


def of_producer(name, events, log, *, is_transactional):
    """Return the faults of a producer that has ended. `log` has the committed records of its topic."""
    acknowledged = _records(events, "acknowledged")
    failed = {event["value"] for event in _of_kind(events, "failed")}
    # Without a transaction, a failure leaves open whether the record was written.
    written = [record for record in log if is_transactional or record.value not in failed]
    places, values = set(log), {record.value for record in log}
    misplaced = [record for record in acknowledged if record.value in values and record not in places]
    return [
        *judge.of_writer(name, [record._replace(offset=-1) for record in acknowledged], written),
        *fault("acknowledged without an offset", [record for record in misplaced if record.offset < 0]),
        *fault("acknowledged with a wrong offset", [record for record in misplaced if record.offset >= 0]),
        *_errors(events),
    ]


def of_consumer(events, log, committed, log_ends):
    """Return the faults of a consumer that was closed after the producers.

    Args:
        events: Its events.
        log: Committed records of its topic.
        committed: Offsets of its group after the close, by partition.
        log_ends: Offset of the next record that is written, by partition. Markers may precede it.
    """
    ends = read_ends(events, log)
    uncommitted = {
        at: committed.get(at) for at, end in ends.items() if not end <= committed.get(at, -1) <= log_ends[at]
    }
    return [
        *judge.of_reader(_records(events, "read"), log),
        *fault("wrong positions", list(_wrong_positions(events, log))),
        *fault("wrong commits after the close", list(uncommitted.items())),
        *_errors(events),
    ]


def of_copies(log, output):
    """Return the faults of the output of a consume-transform-produce application, which has its own offsets."""
    offsets = {(record.partition, record.value): record.offset for record in log}
    copies = [record._replace(offset=offsets.get((record.partition, record.value), -1)) for record in output]
    return [re.sub(r"^\d+", r"\g<0> copies", each) for each in judge.of_reader(copies, log)]


def of_admin(events, brokers):
    """Return the faults of an admin client whose cluster has that many brokers."""
    faults, retention = _errors(events), None
    for event in _of_kind(events, "result"):
        call = event["call"]
        expected = {"describe_configs": retention, "describe_altered_configs": retention, "describe_cluster": brokers}
        if "error" in event:
            faults += fault(f"{call} {_FAILED}{_name(event)}", [event["error"]])
        elif event["value"] != expected.get(call, True):
            faults += fault(f"wrong results of {call}", [event["value"]])
        else:
            retention = _RETENTIONS.get(call, retention)
    return faults


def read_ends(events, log=None):
    """Return the offset after the last record that was read, by partition. With a log, only its records count."""
    known, ends = log and set(log), {}
    for record in _records(events, "read"):
        if known is None or record in known:
            ends[record.partition] = max(ends.get(record.partition, 0), record.offset + 1)
    return ends


def kinds(faults):
    """Return how often each kind of fault occurs."""
    counts = Counter()
    for count, kind in map(judge.count_and_kind, faults):
        counts[kind] += count
    return counts


def differences(direct, through_gateway):
    """Return the kinds of faults in which the run through the gateway is worse."""
    usual = kinds(direct)
    return sorted(
        kind
        for kind, count in kinds(through_gateway).items()
        if kind not in usual or count > max(_MANY, _FACTOR * usual[kind])
    )


def broken_promises(faults, work, *, is_idempotent):
    """Return the kinds of faults that a failover must not cause. It may lose records, and is not exactly-once."""
    own = {"produce": ("doubled", "reordered") * is_idempotent, "consume": ("lost",)}.get(work, ())
    return sorted(kind for kind in kinds(faults) if kind.startswith((*_NEEDS_RESTART, *own)))


def announcement(kind, client_id, findings):
    """Return the code of the finding that has warned this client of this kind of fault, or None."""
    for (code, words), covered in _ANNOUNCED.items():
        messages = [finding["message"] for finding in findings if finding["code"] == code]
        if kind.startswith(covered) and any(words in text and names(text, client_id) for text in messages):
            return code
    return None


def limit(kind, own_limits):
    """Return the explanation of a harmless difference that is known, or None."""
    known = (text for start, text in (LIMITS | dict(own_limits)).items() if kind.startswith(start))
    return next(known, None) if kind.startswith(_HARMLESS) else None


def names(text, client_id):
    """Return whether a text has this client id, and not just a longer one."""
    return bool(re.search(rf"(?<![\w.-]){re.escape(client_id)}(?![\w-])", text))


def _wrong_positions(events, log):
    """Yield the positions that are not between the last record that was read and the next one."""
    offsets, last = defaultdict(list), {}
    for record in log:
        offsets[record.partition].append(record.offset)
    for event in events:
        if event["event"] == "read":
            last[event["partition"]] = event["offset"]
        elif event["event"] == "position":
            known, read, position = offsets[event["partition"]], last[event["partition"]], event["offset"]
            following = bisect_right(known, read)
            if position <= read or (following < len(known) and position > known[following]):
                yield f"{position} after the offset {read}"


def _errors(events):
    found = defaultdict(list)
    words = {"failed": _FAILED, "error": "errors ", "closed": "ended by "}
    for event in events:
        if "error" in event and event["event"] in words:
            found[words[event["event"]] + _name(event)].append(event["error"])
    return [each for kind, texts in found.items() for each in fault(kind, texts)]


def _name(event):
    return re.search(r"\w[\w.]*|$", event["error"])[0]


def _of_kind(events, kind):
    return [event for event in events if event["event"] == kind]


def _records(events, kind):
    return [Record("", event["partition"], event["offset"], event["value"]) for event in _of_kind(events, kind)]
