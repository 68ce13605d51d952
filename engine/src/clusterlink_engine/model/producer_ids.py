"""Producer ids behind a gateway. Both clusters count their ids from 0, so the generation of the route keeps them apart.

A client gets the id that the active cluster has issued, tagged with the generation. So two clients never have the same
id. A transactional producer writes with the issued id, because its coordinator checks it. Other producers write with a
second tag, which changes with each switchover. So a cluster never compares their sequences with those of an earlier
visit. A broker accepts an id that it has not issued.
"""

_SHOWN_AT, _SHOWN_TAGS = 40, 4095
_WRITTEN_AT, _WRITTEN_TAGS = 52, 2047


def _tag(generation: int, tags: int) -> int:
    """Return a tag from 1 on. It repeats after thousands of switchovers."""
    return (generation - 1) % tags + 1


def virtual_id(issued: int, generation: int) -> int:
    """Return the id that a client gets for the one that the active cluster has issued."""
    return issued + (_tag(generation, _SHOWN_TAGS) << _SHOWN_AT)


def issued_id(shown: int, generation: int) -> int | None:
    """Return the id that the active cluster has issued, or None if the client got its id in another generation."""
    return shown % (1 << _SHOWN_AT) if shown >> _SHOWN_AT == _tag(generation, _SHOWN_TAGS) else None


def generation_of(shown: int, generation: int) -> int:
    """Return the generation in which a client has got an id, which is at most the present `generation`."""
    tag = shown >> _SHOWN_AT
    return generation - (_tag(generation, _SHOWN_TAGS) - tag) % _SHOWN_TAGS if 0 < tag <= _SHOWN_TAGS else generation


def is_from_before(shown: int, since: int, generation: int) -> bool:
    """Return whether a client has got an id before the generation `since`, which is 0 if there is none."""
    return since > 0 and generation_of(shown, generation) < since


def written_id(shown: int, generation: int) -> int:
    """Return the id with which a producer without transactions writes to the active cluster."""
    return shown % (1 << _WRITTEN_AT) + (_tag(generation, _WRITTEN_TAGS) << _WRITTEN_AT)


def writer_of(written: int, generation: int) -> int | None:
    """Return the id that the client knows, or None if the id was not written through a gateway in this generation."""
    return written % (1 << _WRITTEN_AT) if written >> _WRITTEN_AT == _tag(generation, _WRITTEN_TAGS) else None


def is_written_by(written: int, shown: int) -> bool:
    """Return whether a producer without transactions has written with this id, in any generation."""
    return is_through_gateway(written) and (written - shown) % (1 << _WRITTEN_AT) == 0


def is_through_gateway(written: int) -> bool:
    """Return whether a producer without transactions has written this id through a gateway, in any generation."""
    return written >> _WRITTEN_AT > 0
