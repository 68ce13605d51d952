"""One warning for all mirror topics of a link whose warnings differ only in their names.

The first call with a warning waits for the others, and shows it with their names.
"""

import re
import threading
from collections import Counter
from dataclasses import replace
from typing import Final, TypeAlias

from clusterlink_provider.framework.diagnostics import Diagnostic, Diagnostics
from clusterlink_provider.resources.activity import Activity
from clusterlink_provider.resources.texts import counted, some_of

_Key: TypeAlias = tuple[str, str, str]

_IDLE_SECONDS: Final = 0.4
# Leaves most of Terraform's ten slots to the other calls.
_MAX_WAITING: Final = 4
# With -parallelism=1, no other call arrives while one waits. So a warning is repeated only this often, and the
# waiting ends after this many times.
_MAX_SHOWN: Final = 2
_MAX_IN_VAIN: Final = 8


class EqualWarnings:
    """The warnings that the mirror topics of a plan have had so far."""

    def __init__(self, activity: Activity) -> None:
        self._activity = activity
        self._lock = threading.Lock()
        self._others: dict[_Key, list[str]] = {}
        self._shown: Counter[_Key] = Counter()
        self._waited_in_vain = 0

    def merge(self, warnings: Diagnostics, link: str, names: list[str]) -> None:
        """Remove the warnings that another call shows, and add to the rest whom else they concern.

        Args:
            warnings: Warnings of one mirror topic.
            link: Its link.
            names: Its name, and that of its source topic.
        """
        own: dict[_Key, Diagnostic] = {}
        for item in warnings:
            key = link, _without(names, item.summary), _without(names, item.detail)
            with self._lock:
                if key in self._others:
                    self._others[key].append(names[0])
                elif self._shown[key] < _MAX_SHOWN or _is_never_left_out(key, item):
                    self._shown[key] += 1
                    self._others[key], own[key] = [], item
        if own and self._waited_in_vain < _MAX_IN_VAIN:
            self._activity.wait(_IDLE_SECONDS, max_waiting=_MAX_WAITING)
        with self._lock:
            self._waited_in_vain += bool(own) and not any(self._others[key] for key in own)
            warnings.items = [self._completed(key, item) for key, item in own.items()]

    def _completed(self, key: _Key, item: Diagnostic) -> Diagnostic:
        detail = item.detail
        if others := sorted(self._others.pop(key)):
            listed = ", ".join(others) if _is_never_left_out(key, item) else some_of(others)
            detail += f"\n\nThe same applies to {counted(len(others), 'other mirror topic')}: {listed}."
        if self._shown[key] == _MAX_SHOWN and not _is_never_left_out(key, item):
            detail += "\n\nThis warning is not repeated for further mirror topics of the link."
        return replace(item, detail=detail)


def _is_never_left_out(key: _Key, item: Diagnostic) -> bool:
    """Return whether a warning must name each of its topics, because its title has the topic or announces a deletion."""
    return key[1] != item.summary or "deleted" in item.summary


def _without(names: list[str], text: str) -> str:
    return re.sub(rf"(?<![\w.-])({'|'.join(map(re.escape, names))})(?![\w-]|\.\w)", "", text)
