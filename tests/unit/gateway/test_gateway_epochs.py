"""No response shows a leader epoch to a client. Messages and batches are built and read by kafka-python."""

import struct
from contextlib import suppress
from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from kafka.protocol.consumer import group, offsets
from kafka.protocol.consumer.fetch import FetchRequest, FetchResponse
from kafka.record import MemoryRecords, MemoryRecordsBuilder

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.response_epochs import FetchEpochs
from clusterlink_engine.gateway.rules.requests import APIS
from tests.support.gateway import Talk, frame_of, route_with

_FETCH = APIS[FetchResponse.API_KEY]
_VERSIONS = range(_FETCH.lowest, _FETCH.highest + 1)
_EPOCH = 0x01020304
_Topic = FetchResponse.FetchableTopicResponse
_Partition = _Topic.PartitionData


def _batch(magic, epoch, value=b"value"):
    builder = MemoryRecordsBuilder(magic, 0, 1 << 20)
    builder.append(1, b"key", value)
    builder.close()
    built = bytearray(builder.buffer())
    if magic == 2:
        struct.pack_into(">i", built, 12, epoch)
    return bytes(built)


def _partition(records, epoch, aborted=1, has_tags=True):
    fields = {"high_watermark": 7, "last_stable_offset": 6, "log_start_offset": 5, "preferred_read_replica": 4}
    if has_tags:
        fields["diverging_epoch"] = _Partition.EpochEndOffset(epoch=epoch, end_offset=3)
        fields["current_leader"] = _Partition.LeaderIdAndEpoch(leader_id=2, leader_epoch=epoch)
        fields["snapshot_id"] = _Partition.SnapshotId(end_offset=1, epoch=epoch)
    transaction = _Partition.AbortedTransaction(producer_id=8, first_offset=9)
    transactions = None if aborted is None else [transaction] * aborted
    return _Partition(records=records, aborted_transactions=transactions, **fields)


def _frame(version, *topics):
    responses = [_Topic(topic="t" * (1 + 130 * index), partitions=parts) for index, parts in enumerate(topics)]
    return bytes(frame_of(FetchResponse(throttle_time_ms=1, session_id=2, responses=responses), version))


def _rewritten(version, frame, cuts=()):
    rewriter, result = FetchEpochs(version), bytearray()
    for begin, end in pairwise(sorted({0, *cuts, len(frame)})):
        result += rewriter.rewrite(bytes(frame[begin:end]))
        assert end - len(result) <= 16
    return bytes(result)


_PARTITIONS = st.tuples(
    st.sampled_from([0, 1, 2, 2]),
    st.none() | st.lists(st.binary(max_size=200), max_size=4),
    st.integers(0, 100),
    st.none() | st.integers(0, 3),
    st.booleans(),
)


@pytest.mark.parametrize("version", _VERSIONS)
@settings(max_examples=40, derandomize=True)
@given(topics=st.lists(st.lists(_PARTITIONS, max_size=3), max_size=3), data=st.data())
def test_a_fetch_response_loses_its_epochs_and_nothing_else_in_any_chunks(version, topics, data):
    def partition(epoch, magic, values, cut, aborted, has_tags):
        records = None
        if values is not None:
            records = b"".join(_batch(magic, epoch, value) for value in values)
            records += _batch(magic, epoch)[:cut] if values else b""
        return _partition(records, epoch, aborted, has_tags)

    sent, expected = (
        _frame(version, *([partition(epoch, *part) for part in parts] for parts in topics)) for epoch in (_EPOCH, -1)
    )
    for cuts in ((), range(len(sent)), data.draw(st.lists(st.integers(0, len(sent))))):
        assert _rewritten(version, sent, cuts) == expected


@pytest.mark.parametrize("version", _VERSIONS)
def test_a_client_reads_the_same_records_with_valid_checksums(version):
    records = b"".join(_batch(magic, _EPOCH, b"%d" % magic) for magic in range(3))
    frame = _rewritten(version, _frame(version, [_partition(records, _EPOCH)]))
    (partition,) = FetchResponse.decode(frame, version=version, header=True, framed=True).responses[0].partitions
    batches = list(MemoryRecords(bytes(partition.records)))
    assert all(one.validate_crc() for one in batches)
    assert [record.value for one in batches for record in one] == [b"0", b"1", b"2"]
    assert batches[-1].leader_epoch == -1
    assert _EPOCH.to_bytes(4) not in frame


@pytest.mark.parametrize("version", [4, 12])
@pytest.mark.parametrize(("magic", "before"), [(2, 0), (2, 1), (1, 1), (0, 1)])
def test_the_last_batch_may_be_cut_off_anywhere(version, magic, before):
    def frame(epoch, size):
        one = _batch(magic, epoch)
        return _frame(version, [_partition(one * before + one[:size], epoch), _partition(_batch(2, epoch), epoch)])

    for size in range(len(_batch(magic, 0))):
        sent = frame(_EPOCH, size)
        assert _rewritten(version, sent) == _rewritten(version, sent, range(len(sent))) == frame(-1, size)


@pytest.mark.parametrize(
    ("software", "shown"),
    [
        ("kgo v1.20.5", 0),
        ("kgo v1.20.6", 0),
        ("kgo unknown", 0),
        ("", 0),
        ("apache-kafka-java 4.4.0", -1),
        ("confluent-kafka-python 2.16.0-rdkafka-2.16.0", -1),
    ],
)
def test_franz_go_sees_epoch_0_in_batches_on_connections_with_and_without_its_name(software, shown):
    def frame(in_batches, in_tags):
        return _frame(12, [_partition((_batch(2, in_batches) * 3)[:-62], in_tags)])

    client = Client("10.0.0.1")
    client.software = software
    talk = Talk(route_with(), FetchRequest(), 12, client)
    assert talk.step.rewrite(frame(_EPOCH, _EPOCH)) == frame(shown, -1)


def test_unknown_tagged_fields_pass():
    def frame(epoch):
        unknown = b"\x01\x09\x0c" + bytes(range(12))
        # The last three bytes are the empty tagged fields of the partition, the topic and the response.
        body = _frame(12, [_partition(_batch(2, epoch), epoch, has_tags=False)])[4:-3] + unknown * 3
        return len(body).to_bytes(4) + body

    assert _rewritten(12, frame(_EPOCH)) == frame(-1)


@pytest.mark.parametrize("version", _VERSIONS)
def test_a_response_that_is_too_short_or_too_long_is_refused(version):
    body = _frame(version, [_partition(_batch(2, _EPOCH), _EPOCH)])[4:]
    for wrong in (*(body[:size] for size in range(len(body))), body + b"\0"):
        with pytest.raises(ValueError, match="the response"):
            _rewritten(version, len(wrong).to_bytes(4) + wrong)


@pytest.mark.parametrize(("length", "magic"), [(0, 0), (-12, 2), (48, 2), (13, 1), (100, 3), (100, -1)])
@pytest.mark.parametrize("version", [4, 12])
def test_only_the_rest_of_its_partition_passes_unchanged_after_a_damaged_batch(version, length, magic):
    rest = struct.pack(">qiib", 0, length, _EPOCH, magic) + bytes(44) + _batch(2, _EPOCH)
    sent, expected = (
        _frame(version, [_partition(_batch(2, epoch) + rest, epoch), _partition(_batch(2, epoch), epoch)])
        for epoch in (_EPOCH, -1)
    )
    assert _rewritten(version, sent) == _rewritten(version, sent, range(len(sent))) == expected


@settings(max_examples=300, derandomize=True)
@given(version=st.sampled_from(_VERSIONS), data=st.data())
def test_a_damaged_response_is_refused_or_passes_whole(version, data):
    frame = bytearray(_frame(version, [_partition(_batch(2, _EPOCH) * 2, _EPOCH)] * 2))
    places = st.integers(4, len(frame) - 1)
    for place, byte in data.draw(st.dictionaries(places, st.integers(0, 255), min_size=1, max_size=4)).items():
        frame[place] = byte
    with suppress(ValueError):
        assert len(_rewritten(version, frame, data.draw(st.lists(places)))) == len(frame)
    with suppress(ValueError):
        assert len(_rewritten(version, frame, range(len(frame)))) == len(frame)


def _assert_relayed(request, version, sent, expected):
    for size in (1, len(sent)):
        rewrite = Talk(route_with(), request, version).step.rewrite
        assert b"".join(rewrite(bytes(sent[at : at + size])) for at in range(0, len(sent), size)) == expected


@pytest.mark.parametrize("version", range(4, APIS[offsets.ListOffsetsRequest.API_KEY].highest + 1))
def test_listed_offsets_lose_their_epochs_and_nothing_else(version):
    def listed(epoch):
        topic = offsets.ListOffsetsResponse.ListOffsetsTopicResponse
        partitions = [topic.ListOffsetsPartitionResponse(offset=5, timestamp=6, leader_epoch=epoch)] * 2
        return offsets.ListOffsetsResponse(topics=[topic(name=name, partitions=partitions) for name in "tu"])

    _assert_relayed(
        offsets.ListOffsetsRequest(), version, *(frame_of(listed(epoch), version) for epoch in (_EPOCH, -1))
    )


@pytest.mark.parametrize("version", range(5, APIS[group.OffsetFetchRequest.API_KEY].highest + 1))
def test_committed_offsets_lose_their_epochs_and_nothing_else(version):
    def committed(epoch):
        kind = group.OffsetFetchResponse
        old, new = kind.OffsetFetchResponseTopic, kind.OffsetFetchResponseGroup.OffsetFetchResponseTopics
        rows = [
            {"committed_offset": 5, "committed_leader_epoch": epoch, "metadata": text} for text in (None, "", "meta")
        ]
        topics = [new(name="t", partitions=[new.OffsetFetchResponsePartitions(**row) for row in rows])]
        return kind(
            topics=[old(name="t", partitions=[old.OffsetFetchResponsePartition(**row) for row in rows])],
            groups=[kind.OffsetFetchResponseGroup(group_id=name, topics=topics) for name in "gh"],
        )

    # The metadata is not UTF-8, because the gateway must not depend on it.
    frames = (frame_of(committed(epoch), version).replace(b"meta", b"\xc3\x28\xfe\xfe") for epoch in (_EPOCH, -1))
    _assert_relayed(group.OffsetFetchRequest(), version, *frames)


@pytest.mark.parametrize("magic", [0, 1, 2])
@pytest.mark.parametrize("chunk", [1, 7, 100, 10_000])
def test_the_end_of_each_batch_is_shown_before_its_records(magic, chunk):
    def ending_at(end):
        built = bytearray(_batch(magic, -1, b"<%d>" % end))
        struct.pack_into(">q", built, 0, end - (3 if magic == 2 else 1))
        if magic == 2:
            struct.pack_into(">i", built, 23, 2)
        return bytes(built)

    shown = []
    for tail in [bytes(30), *(ending_at(16)[:size] for size in range(len(ending_at(16))))]:
        frame = _frame(12, [_partition(ending_at(10) + ending_at(13) + tail, -1)])
        shown[:] = [0]
        rewriter, passed = FetchEpochs(12, show=lambda _topic, _index, end: shown.append(end)), b""
        for at in range(0, len(frame), chunk):
            passed += rewriter.rewrite(frame[at : at + chunk])
            assert all(end <= max(shown) for end in (10, 13, 16) if b"<%d" % end in passed)
        assert passed == frame
        assert max(shown) in ((13, 16) if any(tail) else (13,))
