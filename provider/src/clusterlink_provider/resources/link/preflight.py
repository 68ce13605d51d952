"""The check of both clusters before a link is created, or gets another connection.

Missing users, permissions and brokers are only warnings, because the same apply may create them. A
wrong cluster is an error.
"""

import logging
from collections.abc import Sequence

import grpc

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework.diagnostics import Diagnostics, sentence
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources.session import Session

_log = logging.getLogger(__name__)

# Limit for an unavailable source, so that it delays a plan only a little.
_SECONDS = 3
_RESPONSE_SECONDS = 2.0

_BROKERS = ("remote_cluster", "bootstrap_servers")
# The only check whose failure no other resource can solve.
_IDENTITY = "CLUSTER_ID"
# Summaries of the warnings that a plan shows, by the code of their checks.
_LIMITS = {
    _IDENTITY: "Both sides of the link are one cluster",
    "TOPIC_SETTINGS": "The local cluster restricts topic settings",
    "MARKERS": "Restarts of local brokers can fail partitions",
}
_NOT_CHECKED = "Link not checked"
# The engine's error code if a link cannot get another remote cluster yet.
FOLLOWS_CLUSTER = "LINK_FOLLOWS_CLUSTER"


def check_new_link(context: PlanContext[Session], session: Session, link: v1.Link) -> None:
    """Ask the engine to check the requirements of a new link."""
    if link.connection_mode == "INBOUND":
        report_unchecked(
            context.diagnostics, link.name, "It is INBOUND, so `clusterlink connect` can only connect after apply."
        )
        return
    try:
        checks = session.client.check_new_link(link, seconds=_SECONDS, response_seconds=_RESPONSE_SECONDS)
    except EngineError as error:
        context.diagnostics.warning(
            _NOT_CHECKED,
            f"The engine could not check what the link {link.name} needs: {sentence(error.message)} To check it after "
            f"apply, run `clusterlink link check {link.name}`.",
        )
        _log.info("the link %s was not checked: %s", link.name, error.message)
        return
    missing = [check for check in checks if check.status == v1.CHECK_STATUS_MISSING]
    report_missing(context.diagnostics, link.name, missing)
    for code, summary in _LIMITS.items():
        if limits := [check for check in checks if (check.code, check.status) == (code, v1.CHECK_STATUS_WARNING)]:
            context.diagnostics.warning(
                summary, f"The mirror topics of the link {link.name} will have these limits:\n\n{rows(limits)}"
            )
    unknown = [check for check in checks if check.required and check.status == v1.CHECK_STATUS_UNKNOWN]
    if unknown and not any(check.required for check in missing):
        report_unchecked(context.diagnostics, link.name, f"These checks had no result:\n\n{rows(unknown)}")
    if not unknown and not any(check.required for check in missing):
        check_copy(context, session, link)


def check_copy(context: PlanContext[Session], session: Session, link: v1.Link) -> None:
    """Estimate the copy of a link's automatic mirror topics, and let the plans of the others use the planned link."""
    if not context.is_applied:
        session.planned_copies.add_link(context.diagnostics, link, is_new=context.prior is None)


def check_update(context: PlanContext[Session], session: Session, link: v1.Link, mask: Sequence[str]) -> None:
    """Ask the engine to try the new connection of a link."""
    diagnostics = context.diagnostics
    try:
        tried = session.client.try_link_update(link, mask, seconds=_SECONDS + _RESPONSE_SECONDS)
    except EngineError as error:
        if error.reason == "WRONG_CLUSTER":
            _report_wrong_cluster(diagnostics, link.name, error.message)
        elif error.reason == FOLLOWS_CLUSTER:
            warn_of_followed_cluster(diagnostics, link.name, error)
        elif error.code is grpc.StatusCode.FAILED_PRECONDITION:
            diagnostics.warning(
                "Link cannot be changed yet",
                f"The engine will refuse to change the link {link.name} until this problem is solved: "
                f"{sentence(error.message)}",
                ("remote_cluster",),
            )
        else:
            report_unchecked(diagnostics, link.name, sentence(error.message))
        return
    if not tried.validation_note:
        report_unchecked(diagnostics, link.name, "This version of the engine cannot do that during a plan.")


def warn_of_followed_cluster(diagnostics: Diagnostics, name: str, error: EngineError) -> None:
    """Warn that a link cannot get another cluster id. An error would also block `-replace` of the link."""
    diagnostics.warning(
        "Link cannot get another cluster yet",
        f"Apply will refuse to change `cluster_id` of the link {name}: {sentence(error.message)} If the cluster was built "
        "again, apply the failover of its mirror topics first. To mirror another cluster, replace the link with -replace.",
        ("remote_cluster", "cluster_id"),
    )


def report_unchecked(diagnostics: Diagnostics, name: str, reason: str) -> None:
    """Warn that a plan does not show whether apply can connect to the remote cluster."""
    diagnostics.warning(
        _NOT_CHECKED,
        f"The address, the cluster id and the credentials of the link {name} were not checked, so apply may still "
        f"fail. {reason}",
    )


def _report_wrong_cluster(diagnostics: Diagnostics, name: str, detail: str) -> None:
    diagnostics.error(
        "Wrong remote cluster",
        f"The link {name} cannot use this remote cluster: {sentence(detail)} Check `bootstrap_servers` and "
        "`cluster_id` in `remote_cluster`.",
        _BROKERS,
    )


def report_missing(diagnostics: Diagnostics, name: str, missing: Sequence[v1.LinkCheck]) -> None:
    """Report what is missing: first a wrong cluster, then what prevents the creation, then the rest."""
    for check in missing:
        if check.code == _IDENTITY:
            _report_wrong_cluster(diagnostics, name, check.detail)
    required = [check for check in missing if check.required and check.code != _IDENTITY]
    others = [check for check in missing if not check.required]
    if required:
        diagnostics.warning(
            "Link cannot be created yet",
            f"The engine will refuse to create the link {name} until these problems are solved:\n\n{rows(required)}",
            _BROKERS,
        )
    if others:
        diagnostics.warning(
            "Some features of this link will not work yet",
            f"The engine can create the link {name}, but some features will not work until these problems are solved. To check "
            f"again after apply, run `clusterlink link check {name}`.\n\n{rows(others)}",
            _BROKERS,
        )


def rows(checks: Sequence[v1.LinkCheck]) -> str:
    """Return one line for each check, with the command that helps."""
    return "\n".join(_row(check) for check in checks)


def _row(check: v1.LinkCheck) -> str:
    side = "remote" if check.side == v1.LINK_SIDE_REMOTE else "local"
    row = f"* {check.check} ({side} cluster), needed by {check.needed_by}"
    row += f": {check.detail}" if check.detail else ""
    return row + (f"\n    {check.command}" if check.command else "")
