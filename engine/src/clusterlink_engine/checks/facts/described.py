"""A mirror topic as users see it."""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from clusterlink_engine.model.lag import TopicLag, total
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_proto.operations.table import Verb


class Described(NamedTuple):
    """Facts for rules and operations. See the message MirrorTopic in the API. Times are milliseconds since 1970, or 0.

    Attributes:
        warnings: Sentences about why it may differ from its source.
        has_own_retention: Whether it may keep records that its source has deleted.
        range_warning: Warning about its diverged ranges, if it has any.
        wants_block: Whether its promote leaves the producers of the source blocked.
        problem: Code of its most urgent problem.
    """

    name: str = ""
    link: str = ""
    source_topic: str = ""
    direction: Direction = Direction.REMOTE_TO_LOCAL
    state: MirrorTopicState | None = None
    state_detail: str = ""
    stop: Verb | None = None
    error: str = ""
    error_message: str = ""
    warnings: Sequence[str] = ()
    lag: TopicLag = total((), 0)
    last_write_at: int = 0
    quiet_since: int = 0
    failed_over_at: int = 0
    is_in_drill: bool = False
    is_incomplete: bool = False
    has_own_retention: bool = False
    range_warning: str = ""
    producers_blocked: bool = False
    wants_block: bool = False
    allowed_actions: Collection[str] = ()
    problem: str = ""

    @property
    def is_stopped(self) -> bool:
        """Whether it is a normal topic."""
        return self.state is MirrorTopicState.STOPPED

    @property
    def is_remote(self) -> bool:
        """Whether the mirror is on the remote cluster."""
        return self.direction is Direction.LOCAL_TO_REMOTE
