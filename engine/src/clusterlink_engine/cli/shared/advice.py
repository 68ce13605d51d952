"""Display the advice of the engine. Pure."""

from collections.abc import Iterable, Iterator

from clusterlink_engine.base.printable import printable
from clusterlink_proto import v1


def ways_out(problem: v1.Problem) -> str:
    """Return the commands that help with a problem of a mirror topic, for a place that describes the topic already."""
    return "; ".join(f"`{action.command}` {action.effect}" for action in problem.actions if action.code != "DESCRIBE")


def action_lines(problem: v1.Problem) -> Iterator[str]:
    """Yield a line for each command that helps."""
    for number, action in enumerate(problem.actions):
        if action.command:
            yield f"{'Or: ' if number else 'Try:'} {printable(action.command)}"
        if action.terraform and problem.is_managed_by_terraform:
            unless = ', unless failover_managed_by is "OPERATORS"' if action.is_for_operators else ""
            yield f"     In Terraform{unless}: {printable(action.terraform)}"


def texts(consequences: Iterable[v1.Consequence]) -> list[str]:
    """Return the sentences of consequences. A command that is sent in parts repeats some of them."""
    return list(dict.fromkeys(consequence.text for consequence in consequences))
