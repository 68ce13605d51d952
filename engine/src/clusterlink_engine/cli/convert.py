"""Command `clusterlink convert`."""

import argparse
import sys
from pathlib import Path

from clusterlink_engine.base.printable import counted, printable
from clusterlink_engine.cli.shared.output import print_error
from clusterlink_engine.cli.shared.parser import EXIT_BAD_ARGUMENTS, Parser
from clusterlink_engine.configs.errors import ConfigError

_STANDARD_INPUT = "-"
_MAX_SKIPPED = 1000  # Characters.
_MAX_BYTES = 64 << 20  # A Terraform state also has all other resources of its configuration.


def add(parser: Parser) -> None:
    """Add the arguments to the parser."""
    parser.description = (
        "Prints Terraform for the links that replace MirrorMaker 2 or Cluster Linking. It contacts nothing. Secrets "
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
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Print the configuration, and return the exit code."""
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
    for refusal in result.refusals:
        print_error(refusal)
    if result.drafts:
        print(terraform.render(result.drafts, result.refusals), end="", flush=True)
        links = counted(len(result.drafts), "link")
        print(f"Converted {links}. Before you apply, read the comments: they list what differs.", file=sys.stderr)
    return 1 if result.refusals else 0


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
