"""Mirror topics that had moved, and that the engine does not have any more, for example because its state topic was lost.

Applications write to such a topic on the local cluster. If Terraform forgot it, the next apply would make it a mirror again.
"""

from typing import Final

from clusterlink_provider.framework.cty import UNKNOWN
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources.mirror_topic.convert import FINAL, FORWARD, REVERSED
from clusterlink_provider.resources.session import Session

MISSING: Final = "MISSING"


def state_of(before: Object) -> Object | None:
    """Return the state of a mirror topic that the engine does not have. None if it may be created again."""
    is_turned = before.get("direction") not in (None, before.get("initial_direction") or FORWARD)
    return before | {"observed_status": MISSING} if is_turned or before.get("status") in FINAL else None


def is_missing(state: Object | None) -> bool:
    """Return whether a resource stands for such a mirror topic."""
    return state is not None and state.get("observed_status") == MISSING


def plan(context: PlanContext[Session], prior: Object) -> None:
    """Allow only the destroy, which changes nothing."""
    if context.planned is None:
        return
    is_stopped, was_reversed = prior["status"] in FINAL, prior["direction"] == REVERSED
    direction = REVERSED if is_stopped != was_reversed else FORWARD
    what = f"was {prior['status']}" if is_stopped else f"had the direction {prior['direction']}"
    remedy = (
        "If the engine has lost its state, exclude the topic from the link's filters, make the link BIDIRECTIONAL, and apply "
        f"it with -target. Then run `clusterlink mirror create {prior['name']} --link {prior['link']} --direction {direction} "
        "--adopt`."
    )
    report = context.diagnostics.error
    if context.config.get("status") in FINAL:
        # Terraform plans the configuration before a destroy, and this one asks for no mirror.
        report, context.planned["observed_status"] = context.diagnostics.warning, UNKNOWN
    report(
        "Mirror topic has vanished",
        f"{prior['id']} {what}, and the engine does not have it any more. As a new mirror topic, it would replace the topic "
        + (
            f"that applications use. If it was deleted on purpose, remove the resource. {remedy}"
            if prior["name"] == prior["source_topic"]
            else "that applications use. Remove the resource; the topic stays."
        ),
    )


def refusal(prior: Object) -> DiagnosticError:
    """Return the error of an apply whose plan has only warned."""
    return DiagnosticError.of(
        "Mirror topic has vanished", f"{prior['id']} was not created again. Remove the resource; the topic stays."
    )
