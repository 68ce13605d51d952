"""Command `clusterlink serve`: run the engine."""

import argparse
import asyncio
import gc
import resource
import sys
from contextlib import suppress
from pathlib import Path

from clusterlink_engine import settings
from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.cli.shared.output import print_error
from clusterlink_engine.cli.shared.parser import EXIT_BAD_ARGUMENTS, EXIT_FAILURE, Parser


def add(parser: Parser) -> None:
    """Add the arguments."""
    parser.description = "Runs the engine until SIGTERM or SIGINT."
    parser.add_argument("--config", type=Path, metavar="FILE", help="settings in TOML")
    parser.add_argument("--listen", metavar="HOST:PORT", help="address of the API (api.listen)")
    parser.add_argument(
        "--log-level",
        type=str.lower,
        choices=["debug", "info", "warning", "error"],
        help="minimum severity of printed log lines",
    )
    parser.add_argument("--workers", type=int, metavar="N", help="number of processes that share the work (workers)")
    # Number of the worker process, and the file descriptor of its connection to the supervisor.
    parser.add_argument("--worker", nargs=2, type=int, help=argparse.SUPPRESS)
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Run the engine until it is stopped, and return the exit code."""
    gc.disable()  # Until the imports are done. All that they create stays.
    api = {"listen": options.listen} if options.listen is not None else None
    flags = {"api": api, "log_level": options.log_level, "workers": options.workers}
    try:
        loaded = settings.load(options.config, flags={key: flag for key, flag in flags.items() if flag is not None})
    except settings.SettingsError as error:
        print_error(str(error))
        return EXIT_BAD_ARGUMENTS
    set_process_limits()
    # Imported here so that an invalid setting is reported at once and the demo starts faster.
    from clusterlink_engine.observability import logging

    number, connection = options.worker or (0, 0)
    logging.configure(loaded.log_level, number)
    try:
        if loaded.workers > 1 and not number:
            from clusterlink_engine.supervisor.supervisor import supervise

            gc.enable()
            return asyncio.run(supervise(loaded, _worker_command(options)))
        from clusterlink_engine.app import process
        from clusterlink_engine.supervisor.child import Supervised

        # Exclude the imported modules from garbage collection and collect less often. Ten thousand
        # partitions are a million objects, and a full collection of them stops the process for a
        # second. Reference counting still frees everything that is not part of a cycle.
        gc.freeze()
        gc.set_threshold(20_000)
        gc.enable()
        asyncio.run(process.serve(loaded, Supervised(number, connection) if number else None))
    except ClusterlinkError as error:
        print_error(str(error))
        return EXIT_BAD_ARGUMENTS if isinstance(error, settings.SettingsError) else EXIT_FAILURE
    return 0


def set_process_limits() -> None:
    """Disable core dumps, and raise the limit of open files to the maximum that the system allows."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # A core dump would contain the secrets of all links.
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError):  # macOS rejects its own hard limit, which is "unlimited".
        resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))


def _worker_command(options: argparse.Namespace) -> list[str]:
    """Return the command that starts a worker with the same settings.

    The supervisor appends the arguments of `--worker`.
    """
    flags = {"--config": options.config, "--listen": options.listen, "--log-level": options.log_level}
    given = [text for flag, value in flags.items() if value is not None for text in (flag, str(value))]
    return [sys.executable, "-P", "-m", "clusterlink_engine", "serve", *given, "--worker"]
