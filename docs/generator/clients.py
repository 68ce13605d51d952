"""Page of the client libraries, from the results of `tests/comparison`."""

import json
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any

from generator.markdown import paragraph, table_head, table_row
from generator.sources import DOCS

_LOSSY = "-lost-responses"


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page. `tests/support/tried.py` records the results."""
    recorded = json.loads((DOCS / "tried-clients.json").read_text())
    every = [recorded[key] for key in sorted(recorded, key=str.lower)]
    results = [result for result in every if result["move"] == "switchover"]
    lines = paragraph(
        """
        Each library ran one scenario twice: directly at a cluster whose leaders and coordinators moved, and through a
        gateway with three [switchovers](../how-to/migrate-without-downtime.md). Both runs had SASL logins, lost
        responses, admin calls and an orderly close. Try other libraries in a drill first.
        """
    )
    lines += paragraph(
        """
        A client is *exact* if it had no error through the gateway, no lost, doubled, reordered or unexpected record, and
        the right offsets, positions and commits. `default` means the library's default settings. A copier is a
        consume-transform-produce application with transactions.
        """
    )
    lines += table_head("library", "Kafka", "exact", "[not exact](#clients-that-are-not-exact)")
    details = []
    for result in results:
        library, roles = f"{result['name']} {result['version']}", result["roles"]
        inexact = {role.removesuffix(_LOSSY) for role, row in roles.items() if row["gateway"]}
        exact = {role.removesuffix(_LOSSY) for role in roles} - inexact
        lines.append(table_row(library, result["kafka"], _roles(exact), _roles(inexact)))
        details += [_detail(library, role, row) for role, row in roles.items() if row["gateway"]]
    lines += ["", "## Clients that are not exact", ""]
    lines += paragraph(
        """
        The last column explains what was worse than without a gateway. A code is the [finding](rules.md) with which the
        checks of a switchover name such a client. Timing decides whether some of these faults occur.
        """
    )
    head = table_head("library", "client", "directly", "through the gateway", "explanation")
    return "Client libraries", [
        *lines,
        *head,
        *details,
        *_failovers([result for result in every if result not in results]),
    ]


def _failovers(results: Iterable[Mapping[str, Any]]) -> list[str]:
    lines = ["", "## In a failover", ""]
    lines += paragraph(
        """
        Each library also lost its cluster, [failed over and back](../how-to/fail-over-running-clients.md). No client
        needed a restart, no consumer skipped a record, and no idempotent producer doubled or reordered one, except these:
        """
    )
    lines += table_head("library", "clients", "what happens")
    for result in results:
        by_reason = defaultdict[str, set[str]](set)
        for role, row in result["roles"].items():
            for reason in row["worse"].values():
                by_reason[reason].add(role)
        library = f"{result['name']} {result['version']}"
        lines += [table_row(library, _roles(roles), reason) for reason, roles in sorted(by_reason.items())]
    return lines


def _roles(roles: Iterable[str]) -> str:
    modes = defaultdict[str, list[str]](list)
    for role in sorted(roles):
        work, _, mode = role.partition("-")
        modes[work] += [f"`{mode}`"] if mode else []
    return "; ".join(f"{work} {', '.join(names)}".strip() for work, names in modes.items())


def _detail(library: str, role: str, row: Mapping[str, Any]) -> str:
    client = _roles([role.removesuffix(_LOSSY)]) + (", after a lost response" if role.endswith(_LOSSY) else "")
    reasons = sorted({f"`{why}`" if why.isupper() else why for why in row["worse"].values()})
    return table_row(library, client, ", ".join(row["direct"]) or "exact", ", ".join(row["gateway"]), " ".join(reasons))
