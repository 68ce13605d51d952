"""The action `clusterlink_check_link`."""

import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, wait
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ActionContext, Context
from clusterlink_provider.framework.schema import Schema
from clusterlink_provider.resources.actions.running import (
    LINK,
    ActionRun,
    WithoutRules,
    names_in,
    timeout_attribute,
    topics_attribute,
)
from clusterlink_provider.resources.link.preflight import rows
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import counted

_DEFAULT_TIMEOUT: Final = "30s"
# The engine accepts 1 to 60 seconds.
_SHORTEST_SECONDS, _LONGEST_SECONDS = 1.0, 60.0
_LOOK_SECONDS: Final = 0.2


class CheckLinkAction(WithoutRules):
    """Check of everything that a link needs on both clusters."""

    type_name = "clusterlink_check_link"
    schema = Schema(
        description="Interrupts and changes nothing. Checks everything that a link needs on both clusters: connections, "
        "permissions, clocks and settings. Fails if the link does not work, and warns if only some features do not work.",
        attributes={
            "link": LINK,
            "source_topics": topics_attribute(
                "Further source topics that will be mirrored. The check always includes topics that are mirrored already or "
                "that the filters of the link select."
            ),
            "timeout": timeout_attribute(
                _DEFAULT_TIMEOUT,
                "Time limit of the check, up to `60s`. Checks without a result are reported as warnings.",
            ),
        },
    )

    def plan(self, context: Context[Session], config: Object) -> None:
        """Report nothing, because the check changes nothing, and the link may not exist yet."""

    def invoke(self, context: ActionContext[Session], config: Object) -> Iterator[str]:
        """Check the link, and report what is missing.

        Raises:
            DiagnosticError: The link does not work, or the check was interrupted.
        """
        run, link = ActionRun(context, config, _DEFAULT_TIMEOUT), config["link"]
        seconds = min(max(run.seconds, _SHORTEST_SECONDS), _LONGEST_SECONDS)
        checking = _start(run.session, link, names_in(config, "source_topics"), seconds)
        yield f"Checking what the link {link} needs on both clusters."
        while not wait([checking], timeout=_LOOK_SECONDS).done:
            if run.is_interrupted:
                raise DiagnosticError.of(
                    "Check was interrupted",
                    f"The check of the link {link} was interrupted before it had a result. Nothing was changed. Run it again.",
                )
        checks = checking.result()
        missing = [check for check in checks if check.status == v1.CHECK_STATUS_MISSING]
        required = [check for check in missing if check.required]
        doubtful = [check for check in checks if check.status in (v1.CHECK_STATUS_WARNING, v1.CHECK_STATUS_UNKNOWN)]
        others = [check for check in missing if not check.required] + doubtful
        if others:
            context.diagnostics.warning("Some features of the link may not work", f"The link {link}:\n\n{rows(others)}")
        if required:
            raise DiagnosticError.of("Link does not work", f"The link {link} needs this:\n\n{rows(required)}")
        met = len(checks) - len(others)
        yield f"{counted(met, 'requirement')} of the link {link} met, {len(others)} not met or unknown."


def _start(session: Session, link: str, topics: Sequence[str], seconds: float) -> "Future[Sequence[v1.LinkCheck]]":
    """Start the check in a thread of its own, which nothing waits for after an interruption."""
    future: Future[Sequence[v1.LinkCheck]] = Future()

    def check() -> None:
        try:
            future.set_result(session.client.check_link(link, topics, seconds=seconds))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=check, daemon=True).start()
    return future
