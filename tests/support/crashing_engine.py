"""The engine, with a place at which it kills itself: `python crashing_engine.py POINT serve ...`.

A point is `step:number:when`: before or after the step is taken for that time, counted from the first request on. With
`frozen` it stops before the step, and goes on at SIGCONT. With the point `wrong_retention` it does not die,
but wants to give each mirror topic a retention that no owner chose. With `commit:NUMBER` it dies in that transaction of
the state topic, counted from its claim on.
"""

import itertools
import os
import signal
import sys
from collections.abc import Callable
from typing import Any

from clusterlink_engine.admin import destruction, own_producer, topic_creation
from clusterlink_engine.admin.log_writer import LogWriter
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.cli.main import main
from clusterlink_engine.lifecycle import write_guard
from clusterlink_engine.lifecycle.status import continuations
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.set_aside.topic import SetTopic
from clusterlink_engine.state import transaction
from clusterlink_engine.state.topic import StateTopic
from clusterlink_engine.sync import acls, topic_configs

STEPS: dict[str, tuple[Any, str]] = {
    "write": (StateTopic, "write"),
    "write_denial": (StateTopic, "write"),
    "write_releasing": (StateTopic, "write"),
    "create_topic": (topic_creation, "create_topics"),
    "delete_topic": (destruction, "delete_topic"),
    "set_aside": (SetTopic, "append"),
    "write_set": (StateTopic, "write"),
    "replay": (LogWriter, "append"),
    "write_block": (StateTopic, "write"),
    "producer_id": (own_producer, "init_producer_id"),
    "log_ends": (Topics, "log_ends"),
    "compare": (continuations, "find_common"),
    "create_acls": (acls, "create_acls"),
    "delete_acls": (acls, "delete_acls"),
    "create_denial": (write_guard, "create_acls"),
    "delete_denial": (write_guard, "delete_acls"),
}

# Whether a write of the state, by its changes, counts for a step.
_WRITES: dict[str, Callable[[Any], bool]] = {
    "write": lambda changes: not all(key.startswith("allocation/") for key in changes),  # of a request
    "write_releasing": lambda changes: any(map(_is_releasing, changes.values())),
    "write_denial": lambda changes: all(key.startswith("denial/") for key in changes),
    "write_set": lambda changes: any(key.startswith("set/") for key in changes),
    "write_block": lambda changes: any(map(_is_blocking, changes.values())),
}


def arm(point: str) -> None:
    """Make the step of a crash point fatal."""
    if point == "wrong_retention":
        right = topic_configs.mirror_settings
        topic_configs.mirror_settings = lambda *args, **options: {**right(*args, **options), "retention.ms": "1"}
        return
    if point.startswith("commit:"):
        _die_before_commit(int(point.removeprefix("commit:")))
        return
    step, number, when = point.split(":")
    owner, name = STEPS[step]
    function: Callable[..., Any] = getattr(owner, name)
    calls = 0

    async def deadly(*arguments: Any, **options: Any) -> Any:
        nonlocal calls
        if step == "create_topic" and any(_is_compacted(topic) for topic in arguments[1].values()):
            return await function(*arguments, **options)  # the state topic, before the first request
        if options.get("validate_only"):
            return await function(*arguments, **options)  # a check, as a plan asks for it
        if sys._getframe(1).f_globals["__name__"].endswith(".log_writer"):
            return await function(*arguments, **options)  # of the events topic, at a time of its own
        if step == "replay" and not sys._getframe(1).f_globals["__name__"].endswith(".appending"):
            return await function(*arguments, **options)
        if step in _WRITES and not _WRITES[step](arguments[1]):
            return await function(*arguments, **options)
        calls += 1
        if calls == int(number) and when in ("before", "frozen", "frozen_then_killed"):
            os.kill(os.getpid(), signal.SIGKILL if when == "before" else signal.SIGSTOP)
        result = await function(*arguments, **options)
        if calls == int(number) and when in ("after", "frozen_then_killed"):
            os.kill(os.getpid(), signal.SIGKILL)
        return result

    setattr(owner, name, deadly)


def _die_before_commit(number: int) -> None:
    commit, calls = transaction._commit, itertools.count(1)

    def deadly(*arguments: Any) -> None:
        if next(calls) == number:
            os.kill(os.getpid(), signal.SIGKILL)
        commit(*arguments)

    transaction._commit = deadly


def _is_compacted(topic: topic_creation.NewTopic) -> bool:
    return topic.settings.get("cleanup.policy") == "compact"


def _is_blocking(record: object) -> bool:
    return isinstance(record, MirrorTopic) and bool(record.replacement.own_block)


def _is_releasing(record: object) -> bool:
    return isinstance(record, MirrorTopic) and record.phase is Phase.RELEASING


if __name__ == "__main__":
    arm(sys.argv[1])
    sys.exit(main(sys.argv[2:]))
