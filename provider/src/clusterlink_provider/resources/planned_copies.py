"""The warning of a plan about a copy that takes long or does not fit, for all new mirror topics of a link together.

Terraform plans each resource in a call of its own, and does not say which one is the last. So the first call collects:
it waits until no more topics arrive, asks the engine, and gets the warning. The other calls only add their topic.
"""

import threading
import time
from collections import defaultdict
from dataclasses import dataclass, field
from typing import TypeAlias

from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from clusterlink_provider.framework.diagnostics import Diagnostics

_Direction: TypeAlias = "v1.MirrorDirection.ValueType"
_INBOUND = v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL

# Time without a further topic after which the engine is asked. It grows with the topics, as the time of the plan does.
_QUIET_SECONDS, _QUIET_SECONDS_EACH, _MAX_QUIET_SECONDS = 0.05, 0.01, 0.5

# With -parallelism=1, every call collects. After they have delayed the plan for this time, the engine is asked only
# when the number of topics has doubled.
_DELAY_SECONDS = 3.0

_MAX_TOPICS = 10_000  # Limit of a request.


@dataclass
class _Copy:
    """Source topics that a plan copies on one link in one direction. `estimated` is their number at the last request."""

    topics: set[str] = field(default_factory=set)
    estimated: int = 0
    delay: float = 0.0
    is_collecting: bool = False


class PlannedCopies:
    """The copies that a plan would start."""

    def __init__(self, client: EngineClient) -> None:
        self._client = client
        self._lock = threading.Lock()
        self._copies: defaultdict[tuple[str, _Direction], _Copy] = defaultdict(_Copy)
        self._new: dict[str, v1.Link] = {}
        self._changed: dict[str, v1.Link] = {}
        self._ended: set[str] = set()  # Links that have their warning, or for which the engine has no estimates.

    def add_link(self, diagnostics: Diagnostics, link: v1.Link, *, is_new: bool) -> None:
        """Add a link that the plan changes, or a new one whose cluster the engine has reached for this caller."""
        with self._lock:
            (self._new if is_new else self._changed)[link.name] = link
        if link.auto_create_mirror_topics.enable:
            found = self._ask(link.name, _INBOUND, [])
            for said in found.consequences if found else ():
                what = "select nothing" if said.code == "ONLY_MIRRORS" else "may select too much"
                diagnostics.warning(f"Filters of the link {link.name} {what}", said.text)
            self._warn(diagnostics, link.name, found)

    def has_link(self, name: str) -> bool:
        """Return whether `add_link` has got this link."""
        with self._lock:
            return name in self._new or name in self._changed

    def add_topic(self, diagnostics: Diagnostics, link: str, source_topic: str, *, is_reversed: bool) -> None:
        """Add a topic that is copied from its start."""
        direction = v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE if is_reversed else _INBOUND
        with self._lock:
            copy = self._copies[link, direction]
            copy.topics.add(source_topic)
            is_too_soon = copy.delay > _DELAY_SECONDS and len(copy.topics) < 2 * copy.estimated
            if copy.is_collecting or is_too_soon or link in self._ended:
                return
            copy.is_collecting = True
        self._warn(diagnostics, link, self._collect(link, direction, copy))

    def _collect(self, link: str, direction: _Direction, copy: _Copy) -> v1.CopyEstimate | None:
        """Return the estimate for all topics that arrive until it is there."""
        while True:
            began = time.monotonic()
            with self._lock:
                topics = sorted(copy.topics)
            if self._client.wait(min(_QUIET_SECONDS + _QUIET_SECONDS_EACH * len(topics), _MAX_QUIET_SECONDS)):
                return None
            if len(copy.topics) > len(topics):
                continue
            found = self._ask(link, direction, topics[:_MAX_TOPICS])
            with self._lock:
                if found is None or len(copy.topics) == len(topics):
                    copy.estimated, copy.is_collecting = len(topics), False
                    copy.delay += time.monotonic() - began
                    return found

    def _ask(self, link: str, direction: _Direction, topics: list[str]) -> v1.CopyEstimate | None:
        if new := self._new.get(link):
            return self._client.estimate(v1.EstimateNewLinkRequest(link=new, source_topics=topics, direction=direction))
        planned = self._changed.get(link)
        return self._client.estimate(
            v1.EstimateCopyRequest(link=link, source_topics=topics, direction=direction, planned=planned)
        )

    def _warn(self, diagnostics: Diagnostics, link: str, found: v1.CopyEstimate | None) -> None:
        with self._lock:
            if link in self._ended or (found and not (found.is_long or found.lacks_disk_space)):
                return
            self._ended.add(link)
        if found:
            # Terraform prints only the first warning with the same title, so the title has the link.
            outcome = "can never catch up" if found.never_catches_up else "takes more than an hour"
            outcome = "does not fit on the disks" if found.lacks_disk_space else outcome
            diagnostics.warning(
                f"Copy on the link {link} {outcome}",
                f"{found.text} This is an estimate. After apply, `clusterlink status` shows the progress.",
            )
