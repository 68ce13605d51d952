"""What the command line says about the former source of a STOPPED mirror topic. Pure."""

from clusterlink_engine.cli.shared.lag import time_of
from clusterlink_engine.printable import counted
from clusterlink_proto import v1


def former_source(mirror: v1.MirrorTopic) -> str:
    """Return the records that only the former source has. Empty if the engine has not looked at it."""
    if not mirror.HasField("former_source"):
        return ""
    found, parts = mirror.former_source, []
    if found.records:
        parts.append(f"has {counted(found.records, 'offset')} that this topic lacks, seen since {time_of(found.since)}")
        if known := found.records - found.unacknowledged_records:
            parts.append(f"{known:,} acknowledged")
        if found.growing:
            parts.append("STILL RECEIVES RECORDS")
    elif found.HasField("as_of"):
        parts.append(f"has nothing that this topic lacks, as of {time_of(found.as_of)}")
    if found.error:
        parts.append(f"cannot be read now: {found.error}")
    return "; ".join(parts)
