"""Format of saved records: one JSON object on each line. docs/reference/recovery.md describes it."""

import base64
import json
from collections.abc import Iterator

from clusterlink_proto import v1


def lines(page: v1.ReadRecordSetResponse) -> Iterator[str]:
    """Yield the line of each record of a page."""
    for record in page.records:
        fields = {
            "topic": page.source_topic,
            "partition": record.partition,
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


def _text(data: bytes) -> str:
    return base64.b64encode(data).decode()
