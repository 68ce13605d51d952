"""The command line of the Terraform process that started the plugin.

`terraform destroy` first plans the configuration, and the protocol does not tell that plan from the one of an apply.
A plan that would undo a disaster recovery must fail, but that error must not block a destroy, which makes none of
these changes. Only the command line tells the two apart. If it cannot be read, the plan fails, which is the safe
side, and `terraform destroy -refresh=false` skips that plan.
"""

import functools
import os
import sys
from collections.abc import Sequence
from pathlib import Path


@functools.cache
def is_destroying() -> bool:
    """Return whether the parent process is known to plan or apply a destroy."""
    return is_destroy(_arguments(os.getppid()))


def is_destroy(arguments: Sequence[str]) -> bool:
    """Return whether the arguments of Terraform or OpenTofu ask for a destroy."""
    command = next((argument for argument in arguments if not argument.startswith("-")), "")
    # If an option is repeated, the last one counts.
    options = [
        argument.lstrip("-") for argument in arguments if argument.partition("=")[0] in ("-destroy", "--destroy")
    ]
    return command == "destroy" or (command in ("plan", "apply") and options[-1:] in (["destroy"], ["destroy=true"]))


def _arguments(pid: int) -> list[str]:
    """Return the arguments of a process, or none if they cannot be read."""
    try:
        if sys.platform == "linux":
            return os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0")[1:]
        import subprocess  # Import it only here, because it slows down each start.

        command = ["/bin/ps", "-ww", "-o", "args=", "-p", str(pid)]
        return os.fsdecode(subprocess.run(command, capture_output=True, check=False).stdout).split()[1:]  # noqa: S603 - built here
    except OSError:
        return []
