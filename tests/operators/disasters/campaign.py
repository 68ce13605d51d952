"""Play drawn or written disasters one after another on the same brokers, and print the verdict and the lines of each.

python -m tests.operators.disasters.campaign 1-100
"""

import argparse
import signal
import sys
import time
import traceback
from collections import defaultdict
from pathlib import Path
from tempfile import mkdtemp

from clusterlink_engine.devkit import guard
from tests.operators.disasters import author
from tests.operators.disasters.play import Play
from tests.operators.disasters.sites import Sites
from tests.operators.shrinking import without_some
from tests.operators.snapshot import Violation
from tests.support import offline

_LOGS = Path(__file__).parents[3] / "test-logs"
_PASSED = "passed"


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("plays", nargs="+", metavar="PLAY", help="a seed, a range of seeds such as 1-100, or a file")
    parser.add_argument("--max-wait", type=float, default=75, help="seconds after which a wait is a violation")
    parser.add_argument("--shrink", action="store_true", help="also print the shortest form of each failed play")
    options = parser.parse_args()
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Otherwise the running command would take Ctrl-C for its own.
    offline.install()
    _LOGS.mkdir(exist_ok=True)
    directory = Path(mkdtemp(prefix="disasters-", dir=_LOGS))
    guard.watch(directory, remove=False)
    by_verdict = defaultdict(list)
    with Sites(directory) as sites:
        for name, lines in _plays(options.plays):
            began = time.monotonic()
            play, kind, detail = _attempt(sites, lines, options.max_wait, is_written=not name.isdigit())
            by_verdict[kind].append(name)
            transcript = directory / f"{Path(name).stem}.txt"
            transcript.write_text("\n".join([*play.transcript, ""]))
            _print(f"== {name}: {detail} ({time.monotonic() - began:.0f} s, {transcript})", *lines)
            if options.shrink and kind != _PASSED:
                _print(f"== {name}, shrunk:", *_shrunk(sites, lines, kind, options.max_wait))
    _print(*(f"{len(names)} {kind}: {' '.join(names)}" for kind, names in sorted(by_verdict.items())))
    return int(by_verdict.keys() != {_PASSED})


def _print(*lines):
    sys.stdout.write("\n".join([*lines, "", ""]))
    sys.stdout.flush()


def _plays(arguments):
    for argument in arguments:
        if argument[0].isdigit():
            first, _, last = argument.partition("-")
            yield from ((str(seed), author.draw(seed)) for seed in range(int(first), int(last or first) + 1))
        else:
            yield argument, Path(argument).read_text().splitlines()


def _attempt(sites, lines, max_wait, *, is_written=False):
    """Return the play, the kind of its verdict, and the whole verdict."""
    play = Play(sites, max_wait)
    try:
        play.perform(lines, is_written=is_written)
    except Violation as violation:
        return play, violation.kind, str(violation)
    except Exception as error:
        play.transcript += [f"# {line}" for line in traceback.format_exc().splitlines()]
        return play, "broke off", repr(error)
    return play, _PASSED, _PASSED


def _shrunk(sites, lines, kind, max_wait):
    """Leave out steps as long as the verdict stays. The setup remains, because without a link nothing is owed."""
    length = lines.index(author.END_OF_SETUP) + 1
    setup = lines[:length]
    return setup + without_some(lines[length:], lambda fewer: _attempt(sites, setup + fewer, max_wait)[1] == kind)


if __name__ == "__main__":
    sys.exit(main())
