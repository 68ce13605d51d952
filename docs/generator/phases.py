"""Page of the phases of mirror topics and routes, from the tables with which the engine changes them."""

import inspect
import re
from collections.abc import Iterable

from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.routes import NEXT_PHASES, RoutePhase
from clusterlink_engine.model.transition_table import TABLE, Cell, If, StepResult
from generator.markdown import paragraph, table_head, table_row
from generator.sources import ROOT


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    lines = paragraph(
        "[Design](design.md#the-life-of-a-mirror-topic) explains phases. Users see [states](../reference/states.md)."
    )
    lines += ["## Mirror topics", "", *table_head("phase", "meaning", "its step leads to")]
    meanings = dict(re.findall(r'(\w+) = "\w+"\s+"""(.*?)"""', inspect.getsource(Phase), re.DOTALL))
    for phase in Phase:
        cells = (row[phase] for result, row in TABLE.items() if isinstance(result, StepResult) and phase in row)
        lines.append(table_row(phase.name, meanings[phase.name], _names(Phase, _targets(cells) - {phase})))
    lines += ["", "## Routes", "", *table_head("phase", "meaning", "next")]
    messages = (ROOT / "proto/clusterlink/v1/clusterlink.proto").read_text(encoding="utf-8")
    comments = {name: text for text, name in re.findall(r"((?: *//.*\n)+) *ROUTE_PHASE_(\w+) =", messages)}
    for route_phase, following in NEXT_PHASES.items():
        meaning = comments[route_phase.name].replace("//", "")
        lines.append(table_row(route_phase.name, meaning, _names(RoutePhase, following)))
    return "Phases", lines


def _targets(cells: Iterable[Cell]) -> set[Phase]:
    """Return the phases that these cells can lead to."""
    found: set[Phase] = set()
    for cell in cells:
        if isinstance(cell, If):
            found |= _targets((cell.then, cell.otherwise))
        elif isinstance(cell, Phase):
            found.add(cell)
    return found


def _names(kind: type[Phase | RoutePhase], phases: Iterable[Phase | RoutePhase]) -> str:
    """Return the names of these phases, in the order of their class."""
    chosen = set(phases)
    return ", ".join(phase.name for phase in kind if phase in chosen)
