"""A campaign: many cases in a process of its own, in which memory has a limit; each case can be run again alone.

.venv/bin/python -m tests.fuzz.campaign responses --seed 1 --cases 1000
.venv/bin/python -m tests.fuzz.campaign long_responses --seed 1 --cases 1000
.venv/bin/python -m tests.fuzz.campaign batches --seed 1 --case 17
.venv/bin/python -m tests.fuzz.campaign gateway --seed 1 --cases 1000
"""

import argparse
import asyncio
import json
import random
import resource
import subprocess
import sys
import time
import traceback
import warnings
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import NamedTuple

warnings.filterwarnings("ignore", category=DeprecationWarning)  # kafka-python, on Python 3.11 and 3.12

# Of the process, Python and the libraries included.
_MAX_ADDRESS_SPACE = 2 << 30
MAX_RESIDENT = 600 << 20
# Of one case.
_MAX_SECONDS = 60.0
_MAX_FAILURES = 20

# Runs a case and returns its outcome; raises what must not come of any.
Case = Callable[[random.Random], Awaitable[str]]


class Outcome(NamedTuple):
    """What came of a campaign."""

    cases: int
    seconds: float
    resident: int
    slowest: float
    outcomes: dict[str, int]
    failures: list[str]


def run(kind: str, seed: int, cases: int, *, timeout: float = 3600.0) -> Outcome:
    """Run a campaign in a process of its own."""
    command = [sys.executable, "-m", "tests.fuzz.campaign", kind, "--seed", str(seed), "--cases", str(cases)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=timeout, check=False)
    assert done.returncode == 0, f"{' '.join(command)}\n{done.stderr[-4000:]}"
    return Outcome(**json.loads(done.stdout.splitlines()[-1]))


async def _run(kind: str, seed: int, cases: range) -> Outcome:
    case = _case_of(kind)
    outcomes: Counter[str] = Counter()
    failures: list[str] = []
    began, slowest = time.monotonic(), 0.0
    for number in cases:
        at = time.monotonic()
        try:
            outcomes[await asyncio.wait_for(case(random.Random(f"{seed}-{number}")), _MAX_SECONDS)] += 1
        except Exception:
            again = f"python -m tests.fuzz.campaign {kind} --seed {seed} --case {number}"
            failures.append(f"seed {seed}, case {number}; again by: {again}\n{traceback.format_exc()}")
            if len(failures) >= _MAX_FAILURES:
                break
        slowest = max(slowest, time.monotonic() - at)
    return Outcome(len(cases), time.monotonic() - began, _peak_resident(), slowest, dict(outcomes), failures)


def _peak_resident() -> int:
    """Return the peak resident size of this process in bytes. On Linux, `ru_maxrss` includes the peak of its parent."""
    try:
        with Path("/proc/self/status").open(encoding="utf-8") as status:
            return next(int(line.split()[1]) for line in status if line.startswith("VmHWM:")) * 1024
    except FileNotFoundError:
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024


def _case_of(kind: str) -> Case:
    if kind == "responses":
        from tests.fuzz import responses

        return responses.case()
    if kind == "long_responses":
        from tests.fuzz import long_responses

        return long_responses.case()
    if kind == "gateway":
        from tests.fuzz import gateway

        return gateway.case()
    from tests.fuzz import batches

    return batches.case()


def main() -> None:
    """Run a campaign, or one case of it, and print the result."""
    parser = argparse.ArgumentParser()
    parser.add_argument("kind", choices=["responses", "long_responses", "batches", "gateway"])
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--cases", type=int, default=1000)
    parser.add_argument("--case", type=int)
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_AS, (_MAX_ADDRESS_SPACE, _MAX_ADDRESS_SPACE))
    cases = range(options.cases) if options.case is None else range(options.case, options.case + 1)
    outcome = asyncio.run(_run(options.kind, options.seed, cases))
    print("\n".join(outcome.failures), file=sys.stderr)
    print(json.dumps(outcome._asdict()))


if __name__ == "__main__":
    main()
