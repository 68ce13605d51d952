"""Save the records that a restore discards to a file. The command line and the provider share this.

The file has one JSON object on each line. docs/how-to/failback.md describes it.
"""

import base64
import json
import os
import tempfile
from collections.abc import Callable, Iterable, Iterator
from itertools import count
from pathlib import Path

from clusterlink_proto import v1

# Characters of a topic's name in the name of its file. File systems allow 255 bytes.
_LONGEST_NAME = 230

Read = Callable[[v1.ReadDiscardedRecordsRequest], v1.ReadDiscardedRecordsResponse]


def save(
    read: Read, mirror: v1.MirrorTopic, partitions: Iterable[v1.PartitionTruncation], folder: Path
) -> tuple[Path, int]:
    """Write the discarded records of a mirror topic to a new file, and return its path and the number of records.

    The file appears complete and on disk, or not at all. It never replaces another one, and only its owner can read it.

    Raises:
        OSError: The file cannot be written.
        Exception: Any error of `read`.
    """
    folder.mkdir(parents=True, exist_ok=True)
    records = 0
    with tempfile.NamedTemporaryFile("w", encoding="ascii", dir=folder, prefix=".incomplete-", delete=False) as file:
        try:
            for line in lines(read, mirror, partitions):
                file.write(line)
                records += 1
            file.flush()
            os.fsync(file.fileno())
            stem = mirror.name[:_LONGEST_NAME]
            paths = (folder / f"{stem}{f'~{number}' if number > 1 else ''}.jsonl" for number in count(1))
            path = Path(file.name).rename(next(path for path in paths if not path.exists()))
        except BaseException:
            Path(file.name).unlink()
            raise
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
    return path, records


def lines(read: Read, mirror: v1.MirrorTopic, partitions: Iterable[v1.PartitionTruncation]) -> Iterator[str]:
    """Yield the lines of the file."""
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
            response = read(request)
            for record in response.records:
                fields = {
                    "topic": mirror.source_topic,
                    "partition": partition.partition,
                    "offset": record.offset,
                    "timestamp": record.timestamp_ms,
                    "key": _text(record.key) if record.HasField("key") else None,
                    "value": _text(record.value) if record.HasField("value") else None,
                    "headers": [
                        {"key": header.key, "value": _text(header.value) if header.HasField("value") else None}
                        for header in record.headers
                    ],
                }
                yield f"{json.dumps(fields)}\n"
            request.offset = response.next_offset


def _text(data: bytes) -> str:
    return base64.b64encode(data).decode()
