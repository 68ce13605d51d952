"""Detection of mirror topics that were stopped and then restored.

An old configuration must not stop them again.

On a BIDIRECTIONAL link, the API and the command line can restore a stopped mirror topic. If the
configuration still has the status FAILED_OVER or PROMOTED, it looks like a new request. So the
provider stores how the mirror topic was stopped, until a configuration with another status is
applied.

The failover and the restore can both happen between two refreshes, while the status is written but
not applied. Then `restored_at` shows it. Without it, only the topic ids can: a restore may re-create the
former source, and keeps the former mirror. A reverse keeps both, and a rebuild re-creates the mirror.
"""

from typing import Any, Final

from clusterlink_proto import v1
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.resources.mirror_topic import convert

_STOPPED_AS: Final = "stopped_as"
_MIRROR_ID: Final = "mirror_id"
_RESTORED_AT: Final = "restored_at"
# Stored instead of a status if no refresh has seen the stop.
_EITHER: Final = "failed over or promoted"

TITLE: Final = "Mirror topic was reversed"


def store_stop(private: dict[str, Any], topic: v1.MirrorTopic) -> None:
    """Store how a mirror topic was stopped.

    A promote that is still waiting can be cancelled, so it does not count.
    """
    if topic.state == v1.MIRROR_TOPIC_STATE_STOPPED and topic.stop in convert.STOPS:
        private[_STOPPED_AS] = convert.STOPS[topic.stop]


def store_mirror_id(private: dict[str, Any], topic: v1.MirrorTopic) -> None:
    """Store the id of the mirror. The state has only the id of the source."""
    private[_MIRROR_ID] = topic.topic_id
    private.pop(_RESTORED_AT, None)
    if topic.HasField("restored_at"):
        private[_RESTORED_AT] = topic.restored_at.ToMilliseconds()


def is_another_topic(private: dict[str, Any], topic: v1.MirrorTopic) -> bool:
    """Return whether the mirror has another id than the stored one."""
    return private.get(_MIRROR_ID) not in (None, "", topic.topic_id)


def store_unseen_stop(private: dict[str, Any], before: Object, topic: v1.MirrorTopic) -> None:
    """Store a stop if a mirror topic was restored since it had the state `before`."""
    ids = (topic.source_topic_id, topic.topic_id)
    at_source, at_mirror = ids if convert.direction(topic) == before.get("direction") else ids[::-1]
    keeps_mirror = at_mirror and private.get(_MIRROR_ID) in (None, "", at_mirror)
    is_restored = _MIRROR_ID in private and topic.restored_at.ToMilliseconds() > private.get(_RESTORED_AT, 0)
    if is_restored or (keeps_mirror and before.get("source_topic_id") not in (None, at_source)):
        private.setdefault(_STOPPED_AS, _EITHER)
    store_mirror_id(private, topic)


def clear(private: dict[str, Any]) -> None:
    """Clear the stored stop, because the configuration asks for a mirror topic again."""
    private.pop(_STOPPED_AS, None)


def is_mirror_again(private: dict[str, Any], found: str) -> bool:
    """Return whether a mirror topic was stopped before, and now has the status `found` of a live one."""
    return _STOPPED_AS in private and found not in convert.FINAL


def repeats_old_stop(private: dict[str, Any], found: str, wanted: str) -> bool:
    """Return whether the configuration only repeats the earlier stop of a restored mirror topic."""
    return is_mirror_again(private, found) and private[_STOPPED_AS] in (wanted, _EITHER)


def explanation(private: dict[str, Any], state: Object) -> str:
    """Return an explanation of what happened."""
    return (
        f"{state['id']} was {private[_STOPPED_AS]}, but another client has restored or reversed it since. It is a mirror topic "
        f"again, in the direction {state['direction']}."
    )


def refusal(private: dict[str, Any], state: Object) -> str:
    """Return an explanation of what happened, and of why apply does nothing about it."""
    return (
        f"{explanation(private, state)} The status in the configuration is older than that, so apply refuses to stop the "
        'mirror topic again. Set this value in the resource, and apply:\n\n    status = "ACTIVE"\n\nAfter that, it can be '
        "promoted or failed over again."
    )
