"""What the engine advises for a mirror topic that has failed, in the terms of Terraform."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import try_read
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.resources import operators
from clusterlink_provider.resources.session import Session

REBUILD: Final = "REBUILD"
REBUILD_ONLY_COPY: Final = "REBUILD_EVEN_IF_ONLY_COPY"


def problem_of(session: Session | None, prior: Object) -> v1.Problem:
    """Return the problem of a mirror topic. It is empty if the engine cannot be asked."""
    found = None if session is None else try_read(lambda: session.read_mirror_topic(prior["name"], prior["link"]))
    return found.problem if found is not None else v1.Problem()


def is_protected(problem: v1.Problem, planned: Object) -> bool:
    """Return whether a rebuild could delete the only copy of records, and the configuration does not allow that."""
    return problem.code == "MAY_BE_ONLY_COPY" and planned.get("on_failed") != REBUILD_ONLY_COPY


def require_other_copy(session: Session, topic: v1.MirrorTopic, planned: Object, seconds: float) -> None:
    """Raise DiagnosticError unless the engine finds that the source still has the records, or the user does not care."""
    if planned.get("on_failed") == REBUILD_ONLY_COPY or topic.state != v1.MIRROR_TOPIC_STATE_FAILED:
        return
    preview = session.client.rebuild_mirror_topic(topic.name, topic.link, seconds=seconds, validate_only=True)
    reasons = [effect.text for effect in preview.consequences if effect.code == "MAY_BE_ONLY_COPY"]
    if reasons:
        text = f'{reasons[0]} Apply changed nothing. on_failed = "{REBUILD_ONLY_COPY}" rebuilds it all the same.'
        raise DiagnosticError.of("Mirror topic may be the only copy", f"{topic.link}/{topic.name}: {text}", ("status",))


def repair(session: Session, name: str, link: str, seconds: float) -> v1.MirrorTopic:
    """Continue the failed partitions of a mirror topic, and keep their records.

    Raises:
        DiagnosticError: The engine refuses that.
    """
    request = v1.ChangeMirrorTopicsRequest(
        action=v1.MIRROR_TOPIC_ACTION_REPAIR, link=link, names=[name], differences="keep"
    )
    (result,) = session.client.change_mirror_topics(request, seconds=seconds).results
    if result.reason:
        raise DiagnosticError.of("Mirror topic cannot be repaired", f"{link}/{name}: {result.message}", ("status",))
    return result.mirror_topic


def advice(session: Session | None, problem: v1.Problem, planned: Object) -> str:
    """Return the sentences of the engine on what to do."""
    sentences = [problem.help]
    for step in problem.actions:
        is_command = not step.terraform or (step.is_for_operators and operators.are_in_charge(session))
        sentences.append(f"{f'`{step.command}`' if is_command else step.terraform} {step.effect}.")
    if planned.get("on_failed") == REBUILD and is_protected(problem, planned):
        sentences.append(f'on_failed = "{REBUILD}" does not delete such a topic; "{REBUILD_ONLY_COPY}" would.')
    return " ".join(filter(None, sentences)) or "`clusterlink status` shows what helps."
