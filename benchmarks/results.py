"""The results in docs/benchmarks.json, and their tables."""

import json
import re
import statistics
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import NamedTuple

MM2_DEFAULT, MM2_TUNED = "MirrorMaker 2, defaults", "MirrorMaker 2, tuned"
ENGINE, CLIENT_LOOP = "engine", "confluent-kafka loop"
FRANZ_GO = "franz-go copier"
ENGINE_IN_PYTHON = "engine, Python modules"
ENGINE_WITHOUT_C = "engine, without the C splitter"
ENGINE_NEARBY = "engine, no delay"
FETCH_ONLY, PRODUCE_ONLY = "fetch only", "produce only"
BROKER_LIMIT = "limit of the broker"
KERNEL = "kernel only"
DIRECT = "direct consumer"
HEADLINE = "headline"
MIN_QUOTED_RUNS = 7
"""Fewest runs of a figure in the README."""
EXTRAPOLATED = "extrapolated"
"""Key in a run whose `copy_s` is extrapolated. The manual shows one significant digit of that."""


class Column(NamedTuple):
    """A column: its heading, its decimal places, and whether more is better (None for no comparison)."""

    heading: str
    digits: int
    more_is_better: bool | None = None


COLUMNS = {
    "copy_s": Column("copy s", 1, False),
    "estimate_s": Column("estimate s", 1),
    "mb_s": Column("MB/s", 0, True),
    "records_s": Column("records/s", 0, True),
    "written_s": Column("written/s", 0),
    "copier_cpu_gb": Column("copier CPU-s/GB", 2, False),
    "source_cpu_gb": Column("source CPU-s/GB", 2),
    "destination_cpu_gb": Column("destination CPU-s/GB", 2),
    "copier_cpu_million": Column("copier CPU-s/million", 1, False),
    "source_cpu_million": Column("source CPU-s/million", 1),
    "destination_cpu_million": Column("destination CPU-s/million", 1),
    "copier_core": Column("copier, % of a core", 1, False),
    "source_core": Column("source, % of a core", 1),
    "destination_core": Column("destination, % of a core", 1),
    "p50_ms": Column("p50 ms", 1, False),
    "p99_ms": Column("p99 ms", 1, False),
    "p999_ms": Column("p99.9 ms", 1, False),
    "added_ms": Column("added p50 ms", 1, False),
    "behind_s": Column("all there after, s", 2),
    "lowest_mb": Column("lowest memory MB", 0),
    "peak_mb": Column("peak memory MB", 0, False),
    "start_s": Column("start s", 1, False),
    "took_s": Column("s", 1),
    "engine_cpu_s": Column("engine CPU-s", 1),
    "figure": Column("", 2),
    "other": Column("compared with", 2),
    "ratio": Column("ratio", 2),
    "speed_ratio": Column("speed, as a multiple of franz-go's", 2),
    "spent_ratio": Column("destination's CPU time, as a multiple of franz-go's", 2),
}
"""Columns by key, in the order of the tables.

`CPU-s/million` is per million records, and `start` is the time until the first record.
"""

_SUMMARY = (
    ("Ordinary topic, 2 ms away: records/s", "peer/lz4-50, 2 ms", "records_s"),
    ("Ordinary topic, 60 ms away: records/s", "peer/lz4-50, 60 ms", "records_s"),
    ("Secured link to three replicas: MB/s", HEADLINE, "mb_s"),
    ("Secured link to three replicas: CPU time of the copier, s/GB", HEADLINE, "copier_cpu_gb"),
    ("Secured link to three replicas: CPU time of the destination, s/GB", HEADLINE, "destination_cpu_gb"),
    ("Secured link to three replicas: peak memory, MB", HEADLINE, "peak_mb"),
)
_NOT_COMPARED = {FETCH_ONLY, PRODUCE_ONLY, KERNEL, DIRECT, BROKER_LIMIT}

# The manual shows fewer figures than a run prints. It leaves out these columns, and has ranges only for the main results.
_DETAILS = re.compile(r"(source|destination)_.*|p999_ms|behind_s|lowest_mb")
_WITH_RANGE = {"copy_s", "mb_s", "records_s", "p50_ms", "figure", "speed_ratio"}


@dataclass
class Result:
    """The result of a case.

    Attributes:
        case: Name of the case, such as `w1`.
        title: Title for the report.
        setup: Description of the measurement and the machine, with versions and date.
        runs: Values by column for each run, by row. Rows named `group: name` are compared within
            their group.
        spins: Duration of the calibrating computation before each run, in seconds.
        notes: Notes that readers need to understand the figures.
        failures: Measurements that failed, with the reason.
    """

    case: str
    title: str
    setup: str
    runs: dict[str, dict[str, list[float]]] = field(default_factory=dict)
    spins: list[float] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)

    def add(self, row: str, values: Mapping[str, float]) -> None:
        """Add a run to a row."""
        columns = self.runs.setdefault(row, {})
        for key, value in values.items():
            columns.setdefault(key, []).append(round(value, 4))

    def tables(self) -> list[str]:
        """Return Markdown tables: medians with the range of all runs in brackets, then ratios of medians."""
        keys = [key for key in COLUMNS if any(key in columns for columns in self.runs.values())]
        rows = [[name, *(_cell(columns.get(key, []), key) for key in keys)] for name, columns in self.runs.items()]
        lines = _table(["", *(COLUMNS[key].heading for key in keys)], rows)
        ratios = self._ratios()
        if ratios:
            lines += ["", *ratios]
        if self.spins:
            low, middle, high = min(self.spins), statistics.median(self.spins), max(self.spins)
            jitter = f"a fixed piece of work took {middle * 1000:.0f} ms [{low * 1000:.0f}-{high * 1000:.0f}] before the runs"
            lines += ["", f"The machine's jitter: {jitter}."]
        for note in [*self.notes, *self.failures]:
            lines += ["", note]
        return lines

    def brief(self) -> list[str]:
        """Return the one table that the manual has of this case, and the notes."""
        keys = [key for key in COLUMNS if any(key in row for row in self.runs.values()) and not _DETAILS.fullmatch(key)]
        rows = [
            [name, *(_brief_cell(columns, key, has_range=key in _WITH_RANGE) for key in keys)]
            for name, columns in self.runs.items()
            if not name.endswith(DIRECT)  # the added latency says how the others differ from it
        ]
        notes = " ".join([*self.notes, *self.failures])
        return [*_table(["", *(COLUMNS[key].heading for key in keys)], rows), *(["", notes] if notes else [])]

    def median(self, row: str, key: str) -> float | None:
        """Return the median of a column in a row, or None if there are no values."""
        values = self.runs.get(row, {}).get(key)
        return statistics.median(values) if values else None

    def paired(self, own: str, other: str, key: str) -> list[float]:
        """Return the ratio of two rows in each round. The machine's speed changes less within a round than between them."""
        pairs = zip(self.runs.get(own, {}).get(key, []), self.runs.get(other, {}).get(key, []), strict=False)
        return [first / second for first, second in pairs if second]

    def _ratios(self) -> list[str]:
        """Return the ratios to MirrorMaker and to the limits, with each row compared within its group."""
        rows, keys = [], [k for k, c in COLUMNS.items() if c.more_is_better is not None and k != "added_ms"]
        for name, columns in self.runs.items():
            group, _, what = name.rpartition(": ")
            prefix = f"{group}: " if group else ""
            if what in _NOT_COMPARED or what == MM2_DEFAULT:
                continue
            for key in keys:
                own = self.median(name, key)
                bases = [
                    self.median(prefix + MM2_DEFAULT, key),
                    self.median(prefix + MM2_TUNED, key) if what != MM2_TUNED else None,
                    self._limit(prefix, key),
                ]
                if own is not None and key in columns and any(bases):
                    rows.append([f"{name}, {COLUMNS[key].heading}", *(_ratio(own, base) for base in bases)])
        return _table(["median as a multiple of", MM2_DEFAULT, MM2_TUNED, "the limits"], rows) if rows else []

    def _limit(self, prefix: str, key: str) -> float | None:
        """Return the slower of reading and writing, or the result of doing both."""
        both = [self.median(prefix + row, key) for row in (FETCH_ONLY, PRODUCE_ONLY)]
        known = [value for value in both if value is not None]
        if len(known) < len(both):
            return self.median(prefix + DIRECT, key) or self.median(prefix + BROKER_LIMIT, key)
        return min(known) if COLUMNS[key].more_is_better else sum(known)


def compared(figure: float, other: float | None = None) -> dict[str, float]:
    """Return the columns of a figure, with the figure that it is compared with in the same run, if there is one."""
    if other is None:
        return {"figure": figure}
    return {"figure": figure, "other": other} | ({"ratio": figure / other} if other > 0 else {})


def summary(known: Mapping[str, Result]) -> list[str]:
    """Return a table of the most important medians. It leaves out what has too few runs to be believed."""
    cells: dict[str, dict[str, str]] = {}
    copiers = ENGINE, FRANZ_GO, MM2_TUNED, MM2_DEFAULT
    for title, place, key in _SUMMARY:
        case, _, group = place.partition("/")
        for row in copiers if case in known else ():
            columns = known[case].runs.get(f"{group}: {row}" if group else row, {})
            if len(columns.get(key, ())) >= MIN_QUOTED_RUNS:
                cells.setdefault(title, {})[row] = _brief_cell(columns, key)
    shown = [row for row in copiers if any(row in each for each in cells.values())]
    head = ["clusterlink" if row == ENGINE else row for row in shown]
    return _table(["", *head], [[title, *(each.get(row, "") for row in shown)] for title, each in cells.items()])


def load(file: Path) -> dict[str, Result]:
    """Read the results by case."""
    return {case: Result(**fields) for case, fields in json.loads(file.read_text()).items()} if file.exists() else {}


def save(results: Mapping[str, Result], file: Path) -> None:
    """Write the results."""
    file.write_text(json.dumps({case: asdict(result) for case, result in results.items()}, indent=1) + "\n")


def _brief_cell(columns: Mapping[str, list[float]], key: str, *, has_range: bool = False) -> str:
    if key == "copy_s" and EXTRAPOLATED in columns:
        return f"about {float(f'{statistics.median(columns[key]):.1g}'):,.0f}"
    return _cell(columns.get(key, []), key, has_range=has_range)


def _cell(values: list[float], key: str, *, has_range: bool = True) -> str:
    if not values:
        return ""
    found = (min(values), statistics.median(values), max(values))
    digits = COLUMNS[key].digits if found[1] < 100 else 0
    low, middle, high = (f"{value:,.{digits}f}" for value in found)
    return f"{middle} [{low}-{high}]" if has_range and len(values) > 1 else middle


def _ratio(own: float, base: float | None) -> str:
    return f"{own / base:.2f}" if base else ""


def _table(head: list[str], rows: list[list[str]]) -> list[str]:
    first, *others = ("| " + " | ".join(row) + " |" for row in [head, *rows])
    return [first, "|" + "---|" * len(head), *others]
