"""Save a set of records to a file. It appears complete and on disk, or not at all, and only its owner can read it."""

import filecmp
import os
import tempfile
from collections.abc import Iterable, Iterator
from itertools import count
from pathlib import Path

import grpc

from clusterlink_engine.api.record_lines import lines
from clusterlink_engine.cli.shared.common import UsageError, ask
from clusterlink_proto import v1

# Characters of a topic's name in the name of its file. File systems allow 255 bytes.
_MAX_NAME = 230


def save_set(channel: grpc.Channel, record_set: v1.RecordSet, folder: Path) -> tuple[Path, int]:
    """Write a set to a new file, and return its path and the number of its records.

    Raises:
        UsageError: The file cannot be written.
    """
    try:
        return _write(folder, _stem(record_set), _lines_of(channel, record_set))
    except OSError as error:
        raise UsageError(f"{folder}: the records cannot be saved there: {error.strerror}; none was lost") from error


def _stem(record_set: v1.RecordSet) -> str:
    """Return the name of a set's file without its ending. No topic has a "~" in its name."""
    name = record_set.mirror_topic[:_MAX_NAME]
    if record_set.is_of_drill:
        return f"{name}~drill"
    if record_set.cause == "DIVERGED":  # Both sides of a range have the same offsets.
        return f"{name}~{record_set.cluster}"
    return name


def _lines_of(channel: grpc.Channel, record_set: v1.RecordSet) -> Iterator[str]:
    request = v1.ReadRecordSetRequest(id=record_set.id)
    while True:
        page = ask(channel, request)
        yield from lines(page)
        if not page.HasField("next_position"):
            return
        request.position = page.next_position


def _write(folder: Path, stem: str, texts: Iterable[str]) -> tuple[Path, int]:
    records = 0
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile("w", encoding="ascii", dir=folder, prefix=".incomplete-", delete=False) as file:
        written = Path(file.name)
        try:
            for text in texts:
                file.write(text)
                records += 1
            file.flush()
            os.fsync(file.fileno())
            paths = (folder / f"{stem}{f'~{number}' if number > 1 else ''}.jsonl" for number in count(1))
            # A repeated command finds the same records in a file, and saves them once.
            path = next(path for path in paths if not path.exists() or _is_same(path, written))
            written.rename(path)
        except BaseException:
            written.unlink()
            raise
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
    return path, records


def _is_same(path: Path, other: Path) -> bool:
    return os.access(path, os.R_OK) and filecmp.cmp(path, other, shallow=False)
