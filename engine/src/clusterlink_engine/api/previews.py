"""Convert the findings of previews to messages. The command line, the console and the provider only display them."""

from clusterlink_engine.api.convert_mirrors import affected_group
from clusterlink_engine.api.readiness import readiness_finding
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.operations.facts import Preview
from clusterlink_engine.operations.previews import severe_first
from clusterlink_proto import v1


def consequences(facts: object) -> list[v1.Consequence]:
    """Return what a command would cause, the most severe first."""
    return list(map(_consequence, severe_first(facts)))


def preview_response(preview: Preview) -> v1.ChangeMirrorTopicsResponse:
    """Describe a preview, without the results."""
    return v1.ChangeMirrorTopicsResponse(
        groups=map(affected_group, preview.groups),
        groups_error=preview.groups_error,
        consequences=map(_consequence, preview.consequences),
        readiness=[readiness_finding(link, found) for link, found in preview.readiness],
        applications=map(_consequence, preview.applications),
        lag_text=preview.lag_text,
        source_text=preview.source_text,
    )


def _consequence(finding: Finding) -> v1.Consequence:
    return v1.Consequence(code=finding.code, text=finding.text, severe=finding.severity is Severity.ERROR)
