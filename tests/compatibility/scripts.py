"""What scripts see of the command line: the shapes of JSON, and exit codes."""

import io
import json
import os
from contextlib import redirect_stderr, redirect_stdout
from unittest.mock import patch

import grpc

from clusterlink_engine.cli.main import main
from clusterlink_proto import v1
from tests.compatibility.filled_engine import serving

COMMANDS = (
    "health",
    "link list",
    "link describe x",
    "link create x --remote-bootstrap-server b:1",
    "link update x --config acl.sync.ms=5000",
    "link delete x",
    "link pause x",
    "link resume x",
    "link check x",
    "link task list x",
    "link configuration list x",
    "link configuration update x --config acl.sync.ms=5000",
    "mirror list",
    "mirror describe x",
    "mirror create x --link x",
    "mirror rebuild x --yes",
    "mirror delete x",
    "mirror pause x",
    "mirror resume x",
    "mirror promote x --no-wait",
    "mirror promote x --dry-run",
    "mirror promote x --cancel",
    "mirror failover x --no-wait --yes",
    "mirror failover x --dry-run --yes",
    "mirror reverse-and-start x --no-wait",
    "mirror reverse-and-pause x --no-wait",
    "mirror truncate-and-restore x --dry-run",
    "mirror truncate-and-restore x --yes --no-wait",
    "mirror truncate-and-restore x --yes",
    "status",
    "events",
    "verify x",
    "link group list x",
    "mirror clear-warnings x",
    "mirror pause --link x --all",
    "link readiness x",
    "mirror update x --retention 1d",
    "mirror acknowledge x",
    "mirror unblock-producers x",
    "mirror state-transition-error list x --link x",
    "route list",
    "route describe x",
    "route clients x",
    "route create x --link x --advertise b:1",
    "route update x --max-pause 9s",
    "route delete x",
    "switchover x --to local --dry-run",
    "switchover x --to local --yes --no-wait",
    "switchover x --cancel --no-wait",
    "failover x --dry-run",
    "failover x --yes",
    "failback x --dry-run",
    "failback x --yes",
    "route failover x --dry-run",
    "route failover x --yes --no-wait",
    "route update x --acknowledge sync",
    "mirror failover x --skip-offsets 5 --yes --no-wait",
    "failover x --drill --yes",
    "failover x --undo --yes",
    "replay x --dry-run",
    "replay x --yes",
    "set-aside list",
    "set-aside drop x --all --yes",
    "cancel x",
    "mirror repair x --yes --no-wait",
    "mirror adopt x --link x --yes --no-wait",
)

# Commands with an exit code that says more than success or failure, with the values that the engine returns.
_OUTCOMES = (
    ("status", {"Status.problem_count": 0}),
    ("link check x", {"LinkCheck.status": 2}),
    ("verify x", {"Verification.state": 4}),
    ("verify x", {"Verification.state": 5, "Verification.difference_count": 0}),
    ("mirror promote x --timeout 0", {}),
    ("mirror pause x", {"MirrorTopicResult.reason": "MIRROR_TOPIC_STOPPED"}),
    ("mirror failover --link x --all", {"MirrorTopic.stop": 0}),
    ("mirror delete x --delete-topic", {}),
    ("mirror truncate-and-restore x", {}),
    ("mirror list --no-such-option", {}),
    ("serve --config no-such-file.toml", {}),
    ("verify x --config no-such-file.toml", {}),
    ("mirror", {}),
)


def run(command, endpoint):
    """Run a command without a terminal, and return its exit code and its output."""
    output = io.StringIO()
    with (
        patch.dict(os.environ, CLUSTERLINK_ENDPOINT=endpoint),
        patch("sys.stdin", io.StringIO()),
        redirect_stdout(output),
        redirect_stderr(io.StringIO()),
    ):
        try:
            code = main(command.split())
        except SystemExit as end:
            code = end.code
    return code, output.getvalue()


def shape(value, path=""):
    """Yield path and type of each value. Enum values are spelled out, because scripts compare them."""
    if isinstance(value, dict):
        yield from (line for name, entry in value.items() for line in shape(entry, f"{path}.{name}"))
    elif isinstance(value, list):
        yield from (line for entry in value for line in shape(entry, f"{path}[]"))
    else:
        yield f"{path} {json.dumps(value) if isinstance(value, str) and value.isupper() else type(value).__name__}"


def json_shapes():
    with serving() as active, serving({"MirrorTopic.state": v1.MIRROR_TOPIC_STATE_PENDING_SYNCHRONIZE}) as reversing:
        for command in COMMANDS:
            code, output = run(f"{command} -o json", reversing if "reverse" in command else active)
            yield f"{command}: exit code {code}"
            lines = shape(json.loads(output)) if output.startswith(("{", "[")) else output.splitlines()
            yield from (f"{command}: {line}" for line in lines)


def exit_codes():
    for code in (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.UNAVAILABLE):
        with serving(refusal=code) as endpoint:
            yield from (f"{command}, engine says {code.name}: {run(command, endpoint)[0]}" for command in COMMANDS[1:])
    yield f"health, no engine: {run('health', endpoint)[0]}"
    for command, values in _OUTCOMES:
        with serving(values) as endpoint:
            yield f"{command}, {json.dumps(values)}: {run(command, endpoint)[0]}"
