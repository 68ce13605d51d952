"""Set of bounded size, for names that clients choose."""

from collections import OrderedDict
from collections.abc import Hashable

MAX_RECENT_NAMES = 50_000


class RecentNames:
    """Set that forgets its oldest names. It keeps only their hashes, because a name can have 32 KiB."""

    def __init__(self, limit: int = MAX_RECENT_NAMES) -> None:
        self._hashes: OrderedDict[int, None] = OrderedDict()
        self._limit = limit

    def __contains__(self, name: Hashable) -> bool:
        return hash(name) in self._hashes

    def add(self, name: Hashable) -> None:
        """Add a name."""
        self._hashes[hash(name)] = None
        if len(self._hashes) > self._limit:
            self._hashes.popitem(last=False)

    def discard(self, name: Hashable) -> None:
        """Remove a name if it is present."""
        self._hashes.pop(hash(name), None)
