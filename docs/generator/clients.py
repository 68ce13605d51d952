"""Page of the client libraries, from the results of `tests/comparison`."""

import json
import tomllib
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
    for result in results:
        library, roles = f"{result['name']} {result['version']}", result["roles"]
        inexact = {role.removesuffix(_LOSSY) for role, row in roles.items() if row["gateway"]}
        exact = {role.removesuffix(_LOSSY) for role in roles} - inexact
        lines.append(table_row(library, result["kafka"], _roles(exact), _roles(inexact)))
    lines += ["", "## Clients that are not exact", ""]
    lines += paragraph(
        """
        These clients were worse than without a gateway. The others had their faults at a cluster, too. A code is the
        [finding](rules.md) with which a switchover names such a client. Timing decides whether some faults occur, and
        [tried-clients.json](../tried-clients.json) has each one.
        """
    )
    lines += [*_by_reason(results), "", *paragraph("These errors are expected, also if the last run had none:")]
    lines += [*_exemptions("switchover"), "", "## In a failover", ""]
    lines += paragraph(
        """
        Each library also lost its cluster, [failed over and back](../how-to/fail-over-a-route.md). No client
        needed a restart, no consumer skipped a record, and no idempotent producer doubled or reordered one, except these:
        """
    )
    lines += [*_exemptions("failover"), "", "## Further flaws", ""]
    lines += paragraph(
        "The libraries have these flaws in addition to the faults above. The checks of a switchover name most of those "
        "that affect it."
    )
    lines += table_head("client", "when", "flaw", "what to do")
    for each in tomllib.loads((DOCS / "client-flaws.toml").read_text())["flaw"]:
        lines.append(table_row(each["client"], each["when"], each["flaw"], each.get("remedy")))
    return "Client libraries", lines


def _exemptions(move: str) -> list[str]:
    """Return the table of all faults of single libraries that the comparison excuses in a switchover or failover."""
    lines = table_head("library", "clients", "fault", "reason")
    for each in tomllib.loads((DOCS / "client-exemptions.toml").read_text())[move]:
        roles, faults = _roles(each.get("roles", ["all"])), ", ".join(f"`{kind}`" for kind in each["faults"])
        lines.append(table_row(", ".join(each["libraries"]), roles, faults, each["reason"]))
    return lines


def _by_reason(results: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return a list of the reasons why clients were worse than without a gateway, with these clients."""
    found = defaultdict[str, defaultdict[str, set[str]]](lambda: defaultdict(set))
    for result in results:
        for role, row in result["roles"].items():
            for reason in row["worse"].values():
                found[reason][f"{result['name']} {result['version']}"].add(role.removesuffix(_LOSSY))
    lines = []
    for reason, libraries in sorted(found.items()):
        clients = ", ".join(f"{library} ({_roles(roles)})" for library, roles in libraries.items())
        lines.append(f"* {f'`{reason}`:' if reason.isupper() else f'**{reason}**'} {clients}")
    return lines


def _roles(roles: Iterable[str]) -> str:
    modes = defaultdict[str, list[str]](list)
    for role in sorted(roles):
        work, _, mode = role.partition("-")
        modes[work] += [f"`{mode}`"] if mode else []
    return "; ".join(f"{work} {', '.join(names)}".strip() for work, names in modes.items())
