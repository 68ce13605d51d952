"""Workers of a gateway. Each reports by itself, with the gateway's name and incarnation as a prefix of its own."""

from collections.abc import Collection, Mapping

_SEPARATOR = "/"  # The settings of a gateway do not allow it in a name.


def of_worker(of_gateway: str, own: str) -> str:
    """Return the name or the incarnation of a worker."""
    return f"{of_gateway}{_SEPARATOR}{own}"


def named(processes: Collection[str], names: Collection[str]) -> set[str]:
    """Return the processes that some names stand for. The name of a gateway stands for all its workers."""
    return {process for process in processes if process in names or _of_gateway(process) in names}


def rivals(processes: Mapping[str, str], name: str, incarnation: str) -> set[str]:
    """Return the processes that cannot serve beside a new one: its namesake, and all of another start of its gateway.

    Args:
        processes: Incarnations by name.
        name: Name of the new process.
        incarnation: Its incarnation.
    """
    return {
        process
        for process in named(processes, {_of_gateway(name)})
        if process == name or _of_gateway(processes[process]) != _of_gateway(incarnation)
    }


def _of_gateway(text: str) -> str:
    return text.partition(_SEPARATOR)[0]
