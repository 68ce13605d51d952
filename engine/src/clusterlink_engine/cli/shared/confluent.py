"""Options of Confluent's command line, so that its commands for links and mirror topics run as they are written.

The help does not show them. `docs/how-to/coming-from-other-tools.md` does.
"""

import argparse

import grpc

from clusterlink_engine.cli.shared.common import UsageError, ask
from clusterlink_engine.cli.shared.output import print_warning
from clusterlink_engine.cli.shared.parser import Parser
from clusterlink_proto import v1

_SELECTS = "--engine selects the cluster"
_OWN_LOGIN = "the engine has its own connection to the local cluster"

# Options without effect, with the reason. They are for all commands, or for those that take a connection.
_IGNORED = {"--environment": _SELECTS, "--context": _SELECTS, "--kafka-endpoint": _SELECTS}
_IGNORED_OF_CONNECTIONS = {
    "--destination-bootstrap-server": _OWN_LOGIN,
    **{f"--{side}-api-{part}": _OWN_LOGIN for side in ("local", "destination") for part in ("key", "secret")},
}
_NO_VALIDATE = {"--no-validate": "a link must learn the id of its remote cluster"}


def add_options(parser: Parser) -> None:
    """Add the options to a command, or to all commands below it."""
    for command in parser.commands.values():
        add_options(command)
    if parser.commands:
        return

    def add(*names: str, **arguments: str) -> None:
        parser.add_argument(*names, help=argparse.SUPPRESS, **arguments)  # type: ignore[arg-type]

    add("--cluster", "--destination-cluster", dest="local_cluster")
    if parser.option("--force") is None:
        add("--force", dest="yes", action="store_true")
    for name in _IGNORED:
        add(name, dest=name)
    if parser.option("--remote-bootstrap-server") is not None:
        add("--source-api-key", "--remote-api-key", dest="api_key")
        add("--source-api-secret", "--remote-api-secret", dest="api_secret")
        add(*_NO_VALIDATE, dest="--no-validate", action="store_true")
        for name in _IGNORED_OF_CONNECTIONS:
            add(name, dest=name)
    if parser.option("--differences") is not None:
        add("--include-partitions", action="store_true")  # They are always shown.


def check_common_options(channel: grpc.Channel, options: argparse.Namespace) -> None:
    """Warn of options without effect.

    Raises:
        UsageError: `--cluster` names another cluster than that of the engine.
    """
    for name, reason in (_IGNORED | _IGNORED_OF_CONNECTIONS | _NO_VALIDATE).items():
        if getattr(options, name, None):
            print_warning(f"{name} has no effect, because {reason}.")
    if (wanted := getattr(options, "local_cluster", None)) is not None:
        engine = ask(channel, v1.GetEngineRequest())
        if wanted != engine.local_cluster_id:
            raise UsageError(
                f'--cluster is "{wanted}", but the local cluster of this engine is {engine.local_cluster_id}; use the id '
                "of the destination, or select its engine with --engine"
            )
