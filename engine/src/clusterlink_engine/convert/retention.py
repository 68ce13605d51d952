"""Keep the purpose of settings with which the copies of another tool had a retention of their own."""

from clusterlink_engine.convert.draft import Draft, MirrorTopicDraft
from clusterlink_engine.model.topic_settings import RETENTION

_FOR_EVER, _TIME = -1, "retention.ms"


def keep_purpose(draft: Draft) -> None:
    """Give a link and its topics a retention if the other tool did not copy that of the source.

    A mirror topic follows the log start of its source, whatever settings its link copies.
    """
    include = draft.link.topic_config_sync.include
    is_unsynced = bool(include) and not set(RETENTION) <= set(include)
    if (is_unsynced or draft.has_own_retention) and not draft.link.retention_ms:
        draft.link.retention_ms = _FOR_EVER
        draft.notes.append(
            "The retention of the source was not synced, so the copies had their own. retention_ms = -1 keeps all records. "
            "Set the time that you need. Without retention_ms, mirror topics delete records when their sources do."
        )
    draft.topics = [*map(_with_retention, draft.topics)]


def _with_retention(topic: MirrorTopicDraft) -> MirrorTopicDraft:
    """Return the topic with its setting as `retention_ms`. In `config`, it has no effect before a promote."""
    text = topic.config.get(_TIME, "").strip()
    if text != str(_FOR_EVER) and not (text.isascii() and text.isdigit() and 0 < int(text[:19]) < 2**63):
        return topic
    return topic._replace(
        retention_ms=int(text), config={key: value for key, value in topic.config.items() if key != _TIME}
    )
