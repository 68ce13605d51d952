"""Notes that the engines of two active sites leave for each other: the offers and receipts of `model.two_sites`.

A link can read nothing at the other site but topics and groups. So a note is the committed offset of a group without
members, with JSON in its metadata. Kafka keeps it for a week, and deletes it with its topic.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from clusterlink_engine.admin.group_offsets import Committed, Offsets, commit_at_coordinators, fetch_by_name
from clusterlink_engine.model.names import NOTES_PREFIX
from clusterlink_engine.model.two_sites import Offer, Receipt
from clusterlink_engine.wire.cluster import Cluster

# Brokers accept 4,096 characters by default.
_MAX_METADATA = 4000


class MirrorNote(NamedTuple):
    """What the engine of a mirror says about one partition.

    Attributes:
        offer: Its offer, if it has one.
        topic_id: Id of the source topic, because an offer must not apply to a later topic of that name.
        metadata: What the group has committed with the offered offset.
        has_conflict: Whether both sites have changed the offset.
    """

    offer: Offer | None = None
    topic_id: str = ""
    metadata: str = ""
    has_conflict: bool = False

    def encoded(self) -> Committed:
        """Return it as a commit. Metadata that do not fit are left out."""
        text = json.dumps(self._asdict())
        if len(text) > _MAX_METADATA:
            return self._replace(metadata="").encoded()
        return Committed(self.offer.offset if self.offer else 0, text)

    @classmethod
    def decoded(cls, committed: Committed | None) -> "MirrorNote":
        """Return the note in a commit. One that no engine has written says nothing."""
        with suppress(KeyError, TypeError, ValueError):
            values = _object_in(committed)
            offer = Offer(*map(_offset, values["offer"])) if values["offer"] else None
            metadata = (
                str(values["metadata"]).encode().decode()
            )  # JSON allows halves of characters, and Kafka does not.
            return cls(offer, str(values["topic_id"]), metadata, bool(values["has_conflict"]))
        return cls()


def encoded_receipt(receipt: Receipt) -> Committed:
    """Return a receipt as a commit."""
    return Committed(max(receipt.offset, 0), json.dumps(receipt._asdict()))


def decoded_receipt(committed: Committed | None) -> Receipt:
    """Return the receipt in a commit, or the one before the first."""
    with suppress(KeyError, TypeError, ValueError):
        values = _object_in(committed)
        number, offset, replaces = (_offset(values[name]) for name in ("number", "offset", "replaces"))
        before_drill = None if values.get("before_drill") is None else _offset(values["before_drill"])
        return Receipt(number, offset, replaces, bool(values["is_pending"]), before_drill)
    return Receipt()


def _object_in(committed: Committed | None) -> Any:
    """Return the JSON in the metadata of a commit. Raise ValueError if there is none."""
    if committed is None or len(committed.metadata) > _MAX_METADATA:
        raise ValueError("not a note")
    try:
        return json.loads(committed.metadata)
    except RecursionError as error:
        raise ValueError("not a note") from error


def _offset(value: object) -> int:
    if type(value) is not int or not -1 <= value < 2**63:
        raise ValueError("not an offset")
    return value


def offers_group(prefix: str, group: str) -> str:
    """Return the group with the offers for a group on the mirror topics that have a prefix."""
    return f"{NOTES_PREFIX}offers-{prefix}-{group}"


def receipts_group(prefix: str, group: str) -> str:
    """Return the group with the receipts for the offers of `offers_group`."""
    return f"{NOTES_PREFIX}receipts-{prefix}-{group}"


async def read_notes(cluster: Cluster, names: Mapping[str, str]) -> tuple[dict[str, Offsets], dict[str, int]]:
    """Return the notes about each group, and Kafka's error code for those that cannot be read.

    Args:
        cluster: Cluster that has the notes.
        names: Group that has the notes, by the group that they are about.

    Raises:
        KafkaError: A request failed.
    """
    found, refusals = await fetch_by_name(cluster, names.values())
    return {group: found[name] for group, name in names.items() if name in found}, refusals


async def write_notes(cluster: Cluster, names: Mapping[str, str], notes: Mapping[str, Offsets]) -> dict[str, int]:
    """Publish notes, and return Kafka's error code for each group of `names` that has refused some. See `read_notes`."""
    return await commit_at_coordinators(cluster, {names[group]: some for group, some in notes.items() if some})
