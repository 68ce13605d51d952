"""Entry point of the command `clusterlink`."""

import argparse
import gc
import os
import sys
from collections.abc import Callable, Sequence
from importlib import import_module
from io import TextIOWrapper

from clusterlink_engine import __version__
from clusterlink_engine.base.printable import describe_build
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE, Parser, add_global_options, check_global_options
from clusterlink_proto.operations.table import OPERATIONS, Verb

_EXIT_INTERRUPTED = 130  # As shells report a program that Ctrl-C has ended.


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command line and return the exit code: 0, 2 for invalid settings or arguments, 1 for other errors."""
    if isinstance(sys.stdout, TextIOWrapper):
        # Names from clusters may have characters that the terminal does not know.
        sys.stdout.reconfigure(errors="backslashreplace")
    # gRPC reads this when it is imported. By default it prints lines of its own, for example about failed handshakes.
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    gc.disable()  # Everything that the imports create stays, so looking for garbage would only take time.
    try:
        parser = make_parser()
        if "_ARGCOMPLETE" in os.environ:  # The script of `clusterlink completion` asks.
            from clusterlink_engine.cli.completion import complete

            complete(parser)
        options = parser.parse_args(arguments)
        check_global_options(options)
        gc.enable()
        if options.asks_engine:
            from clusterlink_engine.cli.shared import call

            return call.run(options)
        return int(options.run(options))
    except KeyboardInterrupt:
        return _EXIT_INTERRUPTED
    except BrokenPipeError:  # The reader of the output has ended, for example `head`.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return EXIT_FAILURE
    finally:
        gc.enable()


class _PrintVersion(argparse.Action):
    """Action of `--version`. It imports the data path to look at it, which would slow down other commands."""

    def __call__(self, parser: argparse.ArgumentParser, *_: object, **__: object) -> None:
        from clusterlink_engine.observability.build_info import MODULES, RECORD_CODE

        print(
            f"clusterlink {__version__} (modules: {describe_build(MODULES)}, record code: {describe_build(RECORD_CODE)})"
        )
        parser.exit()


def make_parser() -> Parser:
    """Create the parser of all commands. It imports the modules of a command when its arguments are needed."""
    parser = Parser(
        prog="clusterlink",
        description="Keeps mirror topics on stock Apache Kafka byte-identical and offset-exact.",
        epilog="`clusterlink help COMMAND` shows the arguments of a command, and examples.",
    )
    parser.add_argument("--version", action=_PrintVersion, nargs=0, help="show the version, and whether it is compiled")
    commands = parser.add_commands(dest="command")
    parser.optional_word = "kafka"  # As in `confluent kafka link create`.
    for name, text, fill in _COMMANDS:
        commands.add_parser(name, help=text, description=f"{text[0].upper()}{text[1:]}.", fill=fill)
    add_global_options(parser, is_root=True)
    return parser


def _of(module: str, function: str = "add") -> Callable[[Parser], None]:
    """Return the function that adds the arguments of a command, without importing its module yet."""

    def add(parser: Parser) -> None:
        getattr(import_module(f"{__package__}.{module}"), function)(parser)

    return add


def _link(parser: Parser) -> None:
    from clusterlink_engine.cli.link import commands
    from clusterlink_engine.cli.shared import confluent

    add_global_options(parser, is_shown=False)
    commands.add(parser.add_commands())
    confluent.add_options(parser)


def _mirror(parser: Parser) -> None:
    from clusterlink_engine.cli.mirror import changes, commands, restore
    from clusterlink_engine.cli.shared import confluent

    add_global_options(parser, is_shown=False)
    verbs = parser.add_commands()
    commands.add(verbs)
    changes.add(verbs)
    restore.add(verbs)
    parser.tasks = {
        "look": ("list", "describe"),
        "set up": ("create", "update", "pause", "resume", "delete"),
        "move applications": ("promote", "failover", "reverse-and-start", "truncate-and-restore"),
        "correct a failure": ("repair", "rebuild"),
    }
    confluent.add_options(parser)


def _state_key(parser: Parser) -> None:
    new = parser.add_commands().add_parser(
        "new", help="print a new key", description="Prints a new key as one line for state.key_file."
    )
    new.set_defaults(run=_print_key)


def _demo(parser: Parser) -> None:
    parser.description = (
        "Starts two embedded Kafka clusters and the engine, mirrors a topic and verifies it. It uses Terraform if that is on "
        "the PATH, and otherwise the command line."
    )
    parser.add_argument(
        "--keep",
        action="store_true",
        help="keep everything running until Ctrl-C, print the addresses, and stop or start the source on request",
    )
    kinds = parser.add_mutually_exclusive_group()
    kinds.add_argument(
        "--disaster",
        action="store_true",
        help="instead, kill a cluster under running applications, and fail them over and back",
    )
    kinds.add_argument(
        "--switchover",
        action="store_true",
        help="instead, move running applications to the other cluster and back, and compare their records; "
        "uses the command line",
    )
    parser.set_defaults(run=_run_demo)


def _help(parser: Parser) -> None:
    parser.add_argument(
        "words", nargs="*", metavar="COMMAND", help="words of the command, for example: mirror failover"
    )
    parser.set_defaults(run=_print_help)


# In the order in which the help lists them: what operators need first comes first.
_COMMANDS = (
    ("status", "show what needs attention, the worst first", _of("status")),
    ("failover", OPERATIONS[Verb.LINK_FAILOVER].help, _of("recovery", "add_failover")),
    ("failback", OPERATIONS[Verb.FAILBACK].help, _of("recovery", "add_failback")),
    ("replay", OPERATIONS[Verb.REPLAY].help, _of("replay")),
    ("set-aside", "list, save and drop records that had to give up their offsets", _of("set_aside")),
    ("cancel", "end an operation that `status` shows", _of("recovery", "add_cancel")),
    ("events", "show what happened to links and mirror topics, and who did it", _of("events")),
    ("mirror", "create, show, pause, promote, fail over and reverse mirror topics", _mirror),
    ("link", "create, change, pause, delete and show links", _link),
    ("route", "create, change, delete and show routes, whose clients can move between clusters", _of("route.commands")),
    ("switchover", "move the running clients of a route to the other cluster", _of("route.switchover")),
    ("verify", "compare mirror topics with their sources", _of("verification.command")),
    ("health", "check whether the engine responds", _of("health")),
    ("serve", "run the engine", _of("serve")),
    ("gateway", "run a gateway, through which the clients of a route reach its cluster", _of("route.gateway")),
    ("connect", "open the connections of an INBOUND link, from the site of its source", _of("connect")),
    ("token", "create API tokens", _of("token")),
    ("state-key", "create keys that encrypt the secrets in the state topic", _state_key),
    ("convert", "print Terraform for the files of MirrorMaker 2 or Cluster Linking", _of("convert")),
    ("demo", "run two Kafka clusters and the engine on this machine, and mirror a topic", _demo),
    ("completion", "complete commands, options and names in bash, zsh or fish", _of("completion")),
    ("help", "show the arguments of a command, and examples", _help),
)


def _print_help(options: argparse.Namespace) -> int:
    make_parser().parse_args([*options.words, "--help"])
    return 0


def _print_key(_: argparse.Namespace) -> int:
    from clusterlink_engine.state import keyring

    print(keyring.new_key())
    return 0


def _run_demo(options: argparse.Namespace) -> int:
    from clusterlink_engine.devkit import demo

    return demo.run(keep=options.keep, switchover=options.switchover, disaster=options.disaster)
