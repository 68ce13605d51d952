"""Command `clusterlink convert`."""

import argparse
import sys
from collections.abc import Collection
from pathlib import Path
from typing import TYPE_CHECKING

from clusterlink_engine.base.printable import counted, printable
from clusterlink_engine.cli.shared.output import print_error, print_warning
from clusterlink_engine.cli.shared.parser import EXIT_BAD_ARGUMENTS, Parser, add_global_options
from clusterlink_engine.configs.errors import ConfigError

if TYPE_CHECKING:
    import grpc

_STANDARD_INPUT = "-"
_MAX_SKIPPED = 1000  # Characters.
_MAX_BYTES = 64 << 20  # A Terraform state also has all other resources of its configuration.


def add(parser: Parser) -> None:
    """Add the arguments to the parser."""
    parser.description = (
        "Prints Terraform for the links that replace MirrorMaker 2 or Cluster Linking. Without --import, it contacts nothing. "
        "Secrets "
        "and placeholders become variables, and comments list what was not carried over. The exit code is 1 if a link was "
        "refused, for example because its flow changes records."
    )
    parser.add_argument(
        "files",
        nargs="+",
        type=Path,
        metavar="FILE",
        help="mm2.properties, MirrorMaker 2's connectors, Strimzi's KafkaMirrorMaker2, link.config followed by the JSON "
        "files with its filters, Confluent's ClusterLink, a ConfigMap with such files, or a Terraform state as JSON; - for "
        "standard input",
    )
    text = "also print import blocks for the links and mirror topics that the engine has already"
    parser.add_argument("--import", dest="imports", action="store_true", help=text)
    add_global_options(parser)
    parser.set_defaults(run=_start)


def _start(options: argparse.Namespace) -> int:
    if not options.imports:
        return run(options)
    from clusterlink_engine.cli.shared import call

    options.run = lambda channel, _: run(options, _existing(channel))
    return call.run(options)


def run(options: argparse.Namespace, existing: Collection[str] = ()) -> int:
    """Print the configuration, and return the exit code. For `existing`, see `terraform.render`."""
    # The help and the completion do not need these, and they are slow to import.
    from clusterlink_engine.convert import files, terraform
    from clusterlink_engine.convert.draft import ConvertError

    try:
        result = files.convert(map(_read, options.files))
    except (ConvertError, ConfigError) as error:
        print_error(str(error))
        return EXIT_BAD_ARGUMENTS
    if result.skipped:
        skipped = printable(", ".join(result.skipped), _MAX_SKIPPED)
        print(f"Skipped, because they describe no link: {skipped}", file=sys.stderr)
    for warning in result.warnings:
        print_warning(warning)
    for refusal in result.refusals:
        print_error(refusal)
    if result.drafts:
        print(terraform.render(result.drafts, result.refusals, existing), end="", flush=True)
        links = counted(len(result.drafts), "link")
        print(f"Converted {links}. Before you apply, read the comments: they list what differs.", file=sys.stderr)
    return 1 if result.refusals else 0


def _existing(channel: "grpc.Channel") -> set[str]:
    """Return the import ids of all links and mirror topics of the engine."""
    from clusterlink_engine.cli.shared.common import ask
    from clusterlink_proto import v1

    links, mirrors = ask(channel, v1.ListLinksRequest()).links, ask(channel, v1.ListMirrorTopicsRequest()).mirror_topics
    return {link.name for link in links} | {f"{mirror.link}/{mirror.name}" for mirror in mirrors}


def _read(path: Path) -> tuple[str, bytes]:
    """Return the name of a file for messages, and its content."""
    name = "stdin" if str(path) == _STANDARD_INPUT else str(path)
    try:
        with open(0 if str(path) == _STANDARD_INPUT else path, "rb") as file:  # noqa: PTH123 - also a descriptor
            data = file.read(_MAX_BYTES + 1)
    except OSError as error:
        raise ConfigError(name, f"cannot be read: {error.strerror}") from error
    if len(data) > _MAX_BYTES:
        raise ConfigError(name, f"is larger than {_MAX_BYTES >> 20} MiB; check that it is the right file")
    return name, data
