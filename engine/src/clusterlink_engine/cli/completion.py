"""Command `clusterlink completion`: completion of commands, options and names in bash, zsh and fish.

The scripts are short. They call `clusterlink completion SHELL --line=LINE`, which prints what the last word of
the line can become.
"""

import argparse
from collections.abc import Callable, Iterable
from pathlib import Path

from clusterlink_engine.cli.shared.parser import GLOBAL, Parser

# Each script offers file names if there are no candidates.
_SCRIPTS = {
    "bash": """_clusterlink() {
    mapfile -t COMPREPLY < <(clusterlink completion bash --line="${COMP_LINE:0:COMP_POINT}" 2>/dev/null)
}
complete -o default -F _clusterlink clusterlink
""",
    "zsh": """#compdef clusterlink
_clusterlink() {
    local -a found
    found=("${(@f)$(clusterlink completion zsh --line="$LBUFFER" 2>/dev/null)}")
    if [[ -n ${found[1]} ]]; then _describe clusterlink found; else _files; fi
}
# The shell runs this file when it completes for the first time, or it is read with `source`.
if [[ ${funcstack[1]} == _clusterlink ]]; then _clusterlink; else compdef _clusterlink clusterlink; fi
""",
    "fish": """function __clusterlink_complete
    set -l found (clusterlink completion fish --line=(commandline -cp | string collect) 2>/dev/null)
    if test (count $found) -gt 0
        printf '%s\\n' $found
    else
        __fish_complete_path (commandline -ct)
    end
end
complete -c clusterlink -f -a '(__clusterlink_complete)'
""",
}

Candidate = tuple[str, str]
"""A word, and what it means."""

Names = Callable[[str, argparse.Namespace], Iterable[str]]


def add(parser: Parser) -> None:
    """Add the arguments."""
    parser.description = (
        "Prints a script that lets a shell complete commands, options, links, mirror topics and routes."
    )
    parser.add_argument("shell", choices=list(_SCRIPTS), metavar="SHELL", help="bash, zsh or fish")
    parser.add_argument("--line", help=argparse.SUPPRESS)  # Beginning of a command line, up to the cursor.


def run(options: argparse.Namespace, root: Parser) -> int:
    """Print the script, or the candidates for the end of a line, and return exit code 0."""
    if options.line is None:
        print(_SCRIPTS[options.shell], end="")
        return 0
    separator = {"bash": "", "zsh": ":", "fish": "\t"}[options.shell]
    for word, meaning in candidates(root, options.line, _names):
        shown = word.replace(":", "\\:") if options.shell == "zsh" else word
        print(f"{shown}{separator}{meaning}" if separator and meaning else shown)
    return 0


def candidates(root: Parser, line: str, names: Names) -> list[Candidate]:
    """Return what the last word can become.

    Args:
        root: Parser of all commands.
        line: Beginning of a command line.
        names: Returns the names of one kind ("LINK", "MIRROR_TOPIC" or "ROUTE") for the options that were given.
    """
    _, *before = line.split()
    current = before.pop() if before and not line[-1].isspace() else ""
    parser, given = root, dict.fromkeys((*GLOBAL, "link"))
    if before[:1] == ["help"]:
        before = before[1:]
    waiting: argparse.Action | None = None  # Option whose value comes next.
    position = 0
    for word in before:
        if waiting is not None:
            given[waiting.dest] = Path(word) if waiting.type is Path else word
            waiting = None
        elif word.startswith("-"):
            name, equals, value = word.partition("=")
            action = parser.option(name)
            if action is not None and equals:
                given[action.dest] = value
            elif action is not None and action.nargs == 0:
                given[action.dest] = True
            else:
                waiting = action
        elif parser.commands:
            if word not in parser.commands:
                return []
            parser = parser.commands[word]
        else:
            position += 1
    if waiting is None and current.startswith("-"):
        found = parser.described_options()
    elif waiting is None and parser.commands:
        found = parser.described_commands()
    else:
        wanted = waiting or parser.argument(position)
        found = _values(wanted, argparse.Namespace(**given), names) if wanted is not None else []
    return [(word, meaning) for word, meaning in found if word.startswith(current)]


def _values(action: argparse.Action, given: argparse.Namespace, names: Names) -> list[Candidate]:
    if action.choices is not None:
        return [(str(choice), "") for choice in action.choices]
    if action.metavar in ("LINK", "MIRROR_TOPIC", "ROUTE"):
        return [(name, "") for name in names(str(action.metavar), given)]
    return []


def _names(kind: str, given: argparse.Namespace) -> list[str]:
    """Ask the engine for names. An engine that does not respond has no names to offer."""
    import grpc  # Slow to import, and not needed for commands and options.

    from clusterlink_engine.cli.shared.call import connect
    from clusterlink_engine.cli.shared.common import UsageError, ask
    from clusterlink_proto import v1
    from clusterlink_proto.channel import CredentialsError

    try:
        with connect(given) as channel:
            if kind == "LINK":
                return [link.name for link in ask(channel, v1.ListLinksRequest(), timeout=1).links]
            if kind == "ROUTE":
                return [route.name for route in ask(channel, v1.ListRoutesRequest(), timeout=1).routes]
            request = v1.ListMirrorTopicsRequest(link=given.link or "")
            return [topic.name for topic in ask(channel, request, timeout=1).mirror_topics]
    except (grpc.RpcError, UsageError, CredentialsError):
        return []
