"""Saving the records that a restore discards."""

from pathlib import Path
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.resources.actions.running import Run
from clusterlink_provider.resources.texts import counted

_READ_SECONDS: Final = 60.0


class NotSavedError(Exception):
    """The records were not saved. The text is a part of a sentence."""


def save(run: Run, preview: v1.TruncateAndRestoreMirrorTopicResponse, folder: Path) -> str:
    """Write the records of a preview to a new file, and return a sentence about that. Empty if there are none.

    Raises:
        NotSavedError: The file cannot be written, or the action has to end.
        EngineError: The engine does not return the records.
    """
    if not preview.messages_truncated:
        return ""
    from clusterlink_proto import discarded  # Not for every start of the provider.

    def read(request: v1.ReadDiscardedRecordsRequest) -> v1.ReadDiscardedRecordsResponse:
        if why := run.why_ended():
            raise NotSavedError(f"its records were not saved {why}")
        return run.session.client.read_discarded_records(request, seconds=_READ_SECONDS)

    try:
        path, count = discarded.save(read, preview.mirror_topic, preview.partitions, folder)
    except OSError as error:
        raise NotSavedError(f"its records cannot be saved in {folder}: {error.strerror}; check `save_to`") from error
    return f"Saved {counted(count, 'record')} of {preview.mirror_topic.name} to {path.absolute()}."
