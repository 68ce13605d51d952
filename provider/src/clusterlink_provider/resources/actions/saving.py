"""Saving the records that a topic loses."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.resources.actions.running import ActionRun

if TYPE_CHECKING:
    from clusterlink_proto.discarded import Saver

_READ_SECONDS: Final = 60.0


@contextmanager
def saving(run: ActionRun, config: Object) -> Iterator["Saver | None"]:
    """Provide what saves records in the folder `save_to`, or None if there is none."""
    if not config.get("save_to"):
        yield None
        return
    from clusterlink_proto.discarded import Saver  # Not for every start of the provider.

    def not_saved(why: str) -> DiagnosticError:
        return DiagnosticError.of("Records were not saved", f"{why}. None was lost.", ("save_to",))

    def read(request: Any) -> Any:
        if why := run.why_ended():
            raise not_saved(f"The records were not saved {why}")
        return run.session.client.read_records(request, seconds=_READ_SECONDS)

    folder = Path(config["save_to"]).absolute()
    try:
        yield Saver(read, folder)
    except OSError as error:
        raise not_saved(f"The records cannot be saved in {folder}: {error.strerror}; check `save_to`") from error
