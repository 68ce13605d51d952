"""What `failover_managed_by = "OPERATORS"` does to a plan: it leaves their changes alone, and warns once for the link.

The state shows the real values. The plan keeps them, which Terraform accepts in place of the configured ones.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any, Final

from clusterlink_proto import v1
from clusterlink_provider.framework.provider import ApplyContext, PlanContext, StateContext
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import counted, some_of

SETTING: Final = 'failover_managed_by = "OPERATORS"'
ADVICE: Final = f"To let plan and apply succeed without such edits, set {SETTING} in the provider."

_MOVED: Final = "has_moved"  # Key in the private data.
_DRILL: Final = "begun a drill with"
_STOPS: Final = {v1.MIRROR_TOPIC_STOP_FAILOVER: "failed over", v1.MIRROR_TOPIC_STOP_PROMOTE: "promoted"}


def are_in_charge(session: Session | None) -> bool:
    """Return whether operators own failover and failback."""
    return session is not None and session.has_operators


def store_moved(context: StateContext[Session] | ApplyContext[Session], has_moved: Callable[[], bool]) -> None:
    """Store whether a mirror topic has moved. Apply repeats the plan, and must get the same result."""
    forget_moved(context.private)
    if are_in_charge(context.session) and has_moved():
        context.private[_MOVED] = True


def forget_moved(private: dict[str, Any]) -> None:
    """Store that no mirror topic has moved."""
    private.pop(_MOVED, None)


def have_moved(context: PlanContext[Session]) -> bool:
    """Return whether the last refresh has found that operators have moved the mirror topic, or one of the link."""
    return _MOVED in context.private


def warn(context: PlanContext[Session], link: str, kept: Sequence[str] = ()) -> None:
    """Say what operators have done on a link, unless another resource of this run has said it.

    Args:
        context: Plan of the link, or of one of its mirror topics or routes.
        link: Name of the link.
        kept: Configured values that the plan does not apply, for a message.
    """
    session = context.session
    if session is None or context.is_applied or session.operator_warnings.add(link) > 1:
        return
    moved = defaultdict(list)
    for topic in filter(_move, session.mirror_topics_of(link)):
        moved[_move(topic)].append(topic.name)
    sentences = [
        f"They have {move} {counted(len(names), 'mirror topic')} ({some_of(names)})." for move, names in moved.items()
    ]
    if kept:
        sentences.append(f"These values differ from the configuration: {', '.join(kept)}.")
    sentences.append(f"Terraform leaves this as it is ({SETTING}), and applies all other changes.")
    if moved:
        step = f"failover {link} --undo" if _DRILL in moved else f"failback {link}"
        sentences.append(f"`clusterlink status` shows the next step, such as `clusterlink {step}`.")
    else:
        sentences.append("To end this warning, write the values into the configuration.")
    context.diagnostics.warning(f"Operators have changed the link {link}", " ".join(sentences))


def _move(topic: v1.MirrorTopic) -> str:
    """Return what has happened to a mirror topic, or nothing if it is mirrored to the local cluster."""
    if topic.stop_options.drill:
        return _DRILL
    return _STOPS.get(topic.stop) or ("reversed" if topic.direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE else "")
