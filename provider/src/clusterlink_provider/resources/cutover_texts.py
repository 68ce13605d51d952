"""Show what the engine says about a promote, reverse or failover. No I/O.

The texts can have several lines. Terraform does not wrap the indented ones.
"""

from collections.abc import Iterable

from clusterlink_proto import v1
from clusterlink_provider.framework.diagnostics import Diagnostics, sentence
from clusterlink_provider.resources.texts import some_of


def applications(preview: v1.ChangeMirrorTopicsResponse) -> str:
    """Return what the operation means for producers and consumer groups."""
    return "\n\n".join(said.text for said in preview.applications)


def failback(preview: v1.ChangeMirrorTopicsResponse, link: v1.Link | None) -> str:
    """Return what a failback needs first, or why there is none. `link` is None if the same run changes its mode."""
    codes = ("NO_FAILBACK",) if link is None else ("NO_FAILBACK", "FAILBACK_NEEDS_MODE")
    return " ".join(said.text for said in preview.consequences if said.code in codes)


def not_ready(preview: v1.ChangeMirrorTopicsResponse) -> str:
    """Return the findings of the readiness check that are NOT_READY, one paragraph for each."""
    return "\n\n".join(
        f"{finding.code}: {finding.text}" + (f" Try `{finding.command}`." if finding.command else "")
        for finding in preview.readiness
        if finding.status == v1.READINESS_STATUS_NOT_READY
    )


def markers(preview: v1.ChangeMirrorTopicsResponse) -> str:
    """Return which topics have markers that make some consumers skip records. Empty if there are none."""
    return " ".join(
        finding.text for finding in preview.readiness if finding.code == "VISIBLE_MARKERS" and finding.names
    )


def report_warnings(diagnostics: Diagnostics, topics: Iterable[v1.MirrorTopic]) -> None:
    """Show the engine's warnings of mirror topics that an operation has just stopped or reversed."""
    names: dict[tuple[str, str], list[str]] = {}
    for topic in topics:
        for warning in topic.warnings:
            names.setdefault((warning.code, warning.message), []).append(topic.name)
    # Terraform prints only the first warning with the same title, so the title has the code.
    for (code, message), some in names.items():
        diagnostics.warning(f"Mirror topic has the warning {code}", f"{some_of(some)}: {sentence(message)}")
