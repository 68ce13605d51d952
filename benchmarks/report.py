"""Write benchmark results to docs/benchmarks.json, and the tables and the plot that are made of them."""

import re
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from benchmarks import plot, results
from benchmarks.results import Result

ROOT = Path(__file__).parent.parent
RESULTS = "docs/benchmarks.json"
PLOT = "docs/explanation/benchmarks.svg"
PAGES = (
    "README.md",
    "docs/explanation/benchmark-results.md",
)
"""Pages with tables between marks.

The mark `summary` stands for a table of the most important figures, and `machine` for the setup that most cases share.
"""

_MARKED = re.compile(r"(<!-- results of (\w+) -->\n).*?(<!-- end -->)", re.DOTALL)
_MACHINE = re.compile(r"Kafka [^;]+; ")


def store(result: Result, root: Path = ROOT) -> None:
    """Replace the earlier result of the same case."""
    known = results.load(root / RESULTS)
    known[result.case] = result
    results.save(dict(sorted(known.items())), root / RESULTS)
    write(root)


def write(root: Path = ROOT) -> None:
    """Write the tables of all pages, and the plot."""
    known = results.load(root / RESULTS)
    for name in PAGES:
        page = root / name
        page.write_text(fill(page.read_text(), known))
    (root / PLOT).write_text(plot.draw(known))


def fill(page: str, known: Mapping[str, Result]) -> str:
    """Return the page with the results between its marks."""
    machines = Counter(found[0] for result in known.values() if (found := _MACHINE.search(result.setup)))
    usual = max(machines, key=machines.__getitem__, default="")

    def place(match: re.Match[str]) -> str:
        if match[2] == "summary":
            text = "\n".join(results.summary(known))
        elif match[2] == "machine":
            text = f"Unless a case says otherwise: {usual.removesuffix('; ')}."
        elif match[2] in known:
            result = known[match[2]]
            text = "\n".join([result.setup.replace(usual, "").replace(" [lowest-highest]", ""), "", *result.brief()])
        else:
            text = "Not measured yet."
        return f"{match[1]}{text}\n{match[3]}"

    return _MARKED.sub(place, page)
