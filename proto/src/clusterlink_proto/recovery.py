"""Take the steps of a plan for a failover or a failback. The command line and the provider share this."""

from collections.abc import Callable
from typing import Any

from clusterlink_proto import v1

Save = Callable[[v1.TruncateAndRestoreMirrorTopicResponse], object]


def take(
    step: v1.RecoveryStep, call: Callable[[Any], Any], save: Save | None, confirmed: v1.RecoveryPlan | None = None
) -> list[str]:
    """Send the request of a step, and return why it has failed for some mirror topics.

    Args:
        step: Step of a plan.
        call: Sends a request to the engine, and returns its response.
        save: Saves the records that the step discards. Then the engine discards no others. None if they are not saved.
        confirmed: Plan that the user has confirmed. The engine discards no records that are newer.
    """
    kind = step.WhichOneof("request")
    if kind is None:
        return ["The engine plans a step that this program does not know. Upgrade it to the version of the engine."]
    for shown in confirmed.discards if confirmed and step.HasField("discards") else ():
        if shown.mirror_topic.name == step.truncate_and_restore.name:
            step.truncate_and_restore.accepted.extend(shown.partitions)
    if save is not None and step.HasField("discards"):
        save(step.discards)
        step.truncate_and_restore.saved.extend(step.discards.partitions)
    response = call(getattr(step, kind))
    results = response.results if isinstance(response, v1.ChangeMirrorTopicsResponse) else ()
    return [result.message for result in results if result.reason not in ("", "UNFINISHED", "NOT_TOGETHER")]
