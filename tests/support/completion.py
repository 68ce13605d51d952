"""Completion of a command line, requested as the script of a shell does."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path


def completions(line: str, directory: Path | None = None) -> list[str]:
    """Return what the last word after `clusterlink` can become, sorted. The environment names the engine."""
    line = f"clusterlink {line}"
    with tempfile.NamedTemporaryFile("r") as output:
        request = {
            "_ARGCOMPLETE": "1",
            "_ARGCOMPLETE_DFS": "\t",  # With descriptions, as for fish.
            "_ARGCOMPLETE_IFS": "\n",
            "_ARGCOMPLETE_STDOUT_FILENAME": output.name,
            "COMP_LINE": line,
            "COMP_POINT": str(len(line)),
        }
        command = [sys.executable, "-m", "clusterlink_engine"]
        subprocess.run(command, env=os.environ | request, cwd=directory, timeout=60, check=True)
        return sorted(candidate.split()[0] for candidate in output)
