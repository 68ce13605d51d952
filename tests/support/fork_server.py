"""Process that has imported a command of `clusterlink`, and forks for each start. `forks.py` is its client.

Each line of its input is the JSON of a start, or a pid. It responds with the new pid, or with the exit code.
"""

import gc
import json
import os
import signal
import sys
from importlib import import_module


def serve():
    """Return the arguments in a new process. The server ends with its input, and takes its processes with it."""
    running = set()
    for request in map(json.loads, sys.stdin):
        if isinstance(request, int):
            ended, status = os.waitpid(request, os.WNOHANG)
            running.discard(ended)
            response = os.waitstatus_to_exitcode(status) if ended else None
        elif response := os.fork():
            running.add(response)
        else:
            os.setsid()
            os.chdir(request["directory"])
            with open(os.devnull) as nothing, open(request["log"], "a") as log:  # noqa: PTH123
                for number, file in enumerate((nothing, log, log)):
                    os.dup2(file.fileno(), number)
            return request["arguments"]
        os.write(1, f"{json.dumps(response)}\n".encode())
    for pid in running:
        os.kill(pid, signal.SIGKILL)
    os._exit(0)


if __name__ == "__main__":
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    gc.disable()
    command_line, *_ = [import_module(f"clusterlink_engine.{name}") for name in ("cli.main", *sys.argv[1:])]
    gc.freeze()
    sys.exit(command_line.main(serve()))
