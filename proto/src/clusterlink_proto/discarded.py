"""Save records that were set aside, or that a restore would delete, to files. The command line and the provider share this.

A file has one JSON object on each line. docs/reference/recovery.md describes it.
"""

import base64
import filecmp
import json
import os
import tempfile
from collections.abc import Callable, Iterable, Iterator
from itertools import count
from pathlib import Path
from typing import Any

from clusterlink_proto import v1

# Characters of a topic's name in the name of its file. File systems allow 255 bytes.
_LONGEST_NAME = 230


class Saver:
    """Folder for saved records. Its methods raise OSError if a file cannot be written, and any error of `call`.

    A file appears complete and on disk, or not at all. It never replaces another one, and only its owner can read it.

    Attributes:
        records: Number of the records that it has saved.
    """

    def __init__(self, call: Callable[[Any], Any], folder: Path) -> None:
        """Set the folder, and the function that sends a request to the engine."""
        self._call, self._folder, self.records = call, folder, 0
        self._to_mark: list[v1.MarkRecordSetSavedRequest] = []

    def check_role(self) -> None:
        """Check that the caller may read sets, before an operation begins whose sets are saved afterwards."""
        self._call(v1.ReadRecordSetRequest())

    def check_folder(self) -> None:
        """Check that a file can be written, before an operation begins."""
        self._folder.mkdir(parents=True, exist_ok=True)
        tempfile.TemporaryFile(dir=self._folder).close()

    def save_set(self, record_set: v1.RecordSet) -> str:
        """Save the records of a set, and return a sentence about that."""
        name = record_set.mirror_topic
        # Both sides of a range have the same offsets, and one of them may be the data of a test.
        side = f"~{record_set.cluster}" if record_set.cause == "DIVERGED" else ""
        before = self.records
        sentence = self._write(name, self._of_set(record_set), side)
        self._to_mark.append(v1.MarkRecordSetSavedRequest(id=record_set.id, records=self.records - before))
        return sentence

    def mark_saved(self) -> None:
        """Tell the engine which sets are saved. That needs its state topic, so it comes after all files."""
        while self._to_mark:
            self._call(self._to_mark.pop())

    def save_first(self, discards: v1.TopicTruncation) -> str:
        """Save records from the topic that is going to lose them, and return a sentence about that."""
        return self._write(discards.mirror_topic.name, self._of_topic(discards.mirror_topic, discards.partitions))

    def _of_set(self, record_set: v1.RecordSet) -> Iterator[str]:
        request = v1.ReadRecordSetRequest(id=record_set.id)
        while True:
            response = self._call(request)
            yield from (line(response.source_topic, record.partition, record) for record in response.records)
            if not response.HasField("next_position"):
                return
            request.position = response.next_position

    def _of_topic(self, mirror: v1.MirrorTopic, partitions: Iterable[v1.PartitionTruncation]) -> Iterator[str]:
        for partition in partitions:
            request = v1.ReadDiscardedRecordsRequest(
                name=mirror.name,
                link=mirror.link,
                partition=partition.partition,
                of_mirror=partition.of_mirror,
                offset=partition.offset_truncated_to,
                end_offset=partition.offset_truncated_to + partition.messages_truncated,
            )
            while request.offset < request.end_offset:
                response = self._call(request)
                yield from (line(mirror.source_topic, partition.partition, record) for record in response.records)
                request.offset = response.next_offset

    def _write(self, name: str, lines: Iterable[str], suffix: str = "") -> str:
        folder, records = self._folder, 0
        folder.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile(
            "w", encoding="ascii", dir=folder, prefix=".incomplete-", delete=False
        ) as file:
            try:
                for text in lines:
                    file.write(text)
                    records += 1
                file.flush()
                os.fsync(file.fileno())
                stem = name[:_LONGEST_NAME] + suffix
                paths = (folder / f"{stem}{f'~{number}' if number > 1 else ''}.jsonl" for number in count(1))
                # A repeated command finds the same records in a file, and saves them once.
                path = next(path for path in paths if not path.exists() or _is_same(path, Path(file.name)))
                Path(file.name).rename(path)
            except BaseException:
                Path(file.name).unlink()
                raise
        descriptor = os.open(folder, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
        self.records += records
        return f"Saved {records:,} {'record' if records == 1 else 'records'} of {name} to {path}."


def _is_same(path: Path, other: Path) -> bool:
    return os.access(path, os.R_OK) and filecmp.cmp(path, other, shallow=False)


def line(topic: str, partition: int, record: v1.DiscardedRecord) -> str:
    """Return the line of a record."""
    fields = {
        "topic": topic,
        "partition": partition,
        "offset": record.offset,
        "timestamp": record.timestamp_ms,
        "key": _text(record.key) if record.HasField("key") else None,
        "value": _text(record.value) if record.HasField("value") else None,
        "headers": [
            {"key": header.key, "value": _text(header.value) if header.HasField("value") else None}
            for header in record.headers
        ],
    }
    return f"{json.dumps(fields)}\n"


def _text(data: bytes) -> str:
    return base64.b64encode(data).decode()
