"""Saving the records that a restore discards."""

from functools import partial
from pathlib import Path
from typing import Final

from clusterlink_proto import follow, v1
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.resources.actions.running import Run
from clusterlink_provider.resources.texts import counted

_READ_SECONDS: Final = 60.0


def saver(run: Run, config: Object) -> follow.Save | None:
    """Return what saves records in the folder `save_to`, or None if there is none."""
    return partial(_save, run, Path(config["save_to"])) if config.get("save_to") else None


def _save(run: Run, folder: Path, discards: v1.TruncateAndRestoreMirrorTopicResponse) -> str:
    from clusterlink_proto import discarded  # Not for every start of the provider.

    name = discards.mirror_topic.name

    def not_saved(why: str) -> DiagnosticError:
        return DiagnosticError.of("Records were not saved", f"{name} was not restored: {why}.", ("save_to",))

    def read(request: v1.ReadDiscardedRecordsRequest) -> v1.ReadDiscardedRecordsResponse:
        if why := run.why_ended():
            raise not_saved(f"its records were not saved {why}")
        return run.session.client.read_discarded_records(request, seconds=_READ_SECONDS)

    try:
        path, count = discarded.save(read, discards.mirror_topic, discards.partitions, folder)
    except OSError as error:
        raise not_saved(f"its records cannot be saved in {folder}: {error.strerror}; check `save_to`") from error
    return f"Saved {counted(count, 'record')} of {name} to {path.absolute()}."
