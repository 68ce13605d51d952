"""A process that joins gets the current records, and costs the leader only the work for its own shards."""

from unittest.mock import Mock

from clusterlink_engine.coordination import shared_records
from clusterlink_engine.coordination.assignment import SHARDS, shard_of
from clusterlink_engine.coordination.shared_records import SharedRecords, decoded
from clusterlink_engine.model.mirrors import FormerMirror, PartitionFailure, PartitionProgress, Phase
from clusterlink_engine.model.states import MirrorError, MirrorWarning
from tests.support.stored import LINK, mirror_topic

_COMMON = {"link/l": LINK, "mirror/t": mirror_topic(phase=Phase.ACTIVE)}


def _progress(index, **fields):
    return {f"partition/t/{index}": PartitionProgress(name=f"t/{index}", topic_id="m", **fields)}


def test_a_snapshot_follows_all_changes():
    own = [shard_of("t", 0)]
    shared = SharedRecords({**_COMMON, **_progress(0), **_progress(1), "former/f": FormerMirror(name="f", link="l")})
    assert decoded(shared.snapshot(own)) == _COMMON | _progress(0)
    changed = _progress(0, source_epochs=((1, 2),), warnings={MirrorWarning.RECORDS_MAY_BE_MISSING: "Text."})
    failed = _progress(1, failure=PartitionFailure(error=MirrorError.FOREIGN_WRITE, message="Failed."))
    shared.put(changed | failed)
    assert decoded(shared.snapshot(own)) == _COMMON | changed | failed
    shared.put({"mirror/t": None, "partition/t/0": None, **_progress(1)})
    assert decoded(shared.snapshot(own)) == {"link/l": LINK}


def test_each_record_is_encoded_once_for_all_processes(monkeypatch):
    records = _COMMON | {key: value for index in range(1000) for key, value in _progress(index).items()}
    shared = SharedRecords(records)
    monkeypatch.setattr(shared_records, "_encode", encode := Mock())
    monkeypatch.setattr(shared_records, "shard_of", Mock(side_effect=AssertionError))
    for process in range(16):
        shared.snapshot(range(process, SHARDS, 16))
    assert encode.call_count == len(records)


def test_a_process_at_a_remote_site_gets_nothing_of_other_links():
    links = {f"link/{name}": LINK.model_copy(update={"name": name}) for name in ("near", "other")}
    mirrors = {f"mirror/{name}": mirror_topic(name=name, link=name) for name in ("near", "other")}
    assert SharedRecords(links | mirrors).snapshot((), "near").keys() == {"link/near", "mirror/near"}
