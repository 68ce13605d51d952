"""The engine alone: its data path between a source and a destination that respond with prepared responses."""

import json
import subprocess
import sys
from functools import partial

from benchmarks import builds, prepared, subprocess_jobs
from benchmarks.clusters import wait
from benchmarks.data_path import PARTITIONS
from benchmarks.results import ENGINE, ENGINE_IN_PYTHON, ENGINE_WITHOUT_C, Result
from benchmarks.running import Job, Options, Rows, rounds
from clusterlink_engine.devkit import ports

_KILOBYTES = (1, 16, 64)
_PART = 1 / 6  # Of the duration of a load, because nothing has to warm up.


def alone(options: Options) -> Result:
    """Measure the engine on one core, between a source and a destination that are not the limit."""
    what = f"{PARTITIONS} partitions, prepared responses instead of brokers, over loopback"
    result = options.result("alone", "The engine alone", what)
    jobs: dict[str, Job] = {
        f"{size} KB: {name}": partial(_measure, size, name, options.seconds * _PART)
        for size in _KILOBYTES
        for name in (ENGINE, ENGINE_WITHOUT_C, ENGINE_IN_PYTHON)
    }
    rounds(result, options.runs, jobs)
    return result


def _measure(kilobytes: int, name: str, seconds: float) -> Rows:
    """Return the throughput and the CPU time of a build, for batches of a size."""
    port = ports.free_port()
    command = builds.command_prefix(compiled=name != ENGINE_IN_PYTHON)
    command += [sys.executable, "-m", "benchmarks.data_path", str(port), str(seconds)]
    if name == ENGINE_WITHOUT_C:
        command.append("--no-c")
    with subprocess_jobs.running(prepared.serve, port, kilobytes * 1024):
        wait(lambda: not ports.is_free(port), "the prepared brokers listen")
        size, passed, used = json.loads(subprocess.check_output(command))
    figures = {"mb_s": size / 1e6 / passed, "copier_cpu_gb": used / (size / 1e9), "copier_core": used / passed * 100}
    return {f"{kilobytes} KB: {name}": figures}
