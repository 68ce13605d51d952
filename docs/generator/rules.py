"""The page that lists the rules of `checks/`, and the commands that run each."""

from collections.abc import Iterable

from clusterlink_engine.checks.selection import ACCEPTABLE, GATHERED, NOT_COMPARED, RULES, SWITCHOVER_CODES
from generator.markdown import paragraph, table_head, table_row


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    renamed = ", ".join(f"`{code}` as `{shown}`" for code, shown in SWITCHOVER_CODES.items())
    lines = paragraph(
        """
        The engine judges links with one set of rules. A command runs every rule for which it gathers the facts, so two
        commands never disagree about the same facts. A command that changes something runs its rules for the preview.
        The console and Terraform show the same findings.
        """
    )
    lines += paragraph(
        f"""
        A finding is OK, a warning, unknown or an error. [Readiness](../how-to/check-readiness.md) shows an error as
        NOT_READY, and `link check` as MISSING. A switchover refuses errors and asks about the rest. It also only asks
        about {_codes(sorted(ACCEPTABLE))}, because you may know that no client of the route is concerned. It shows
        {renamed}, and each of them as `{NOT_COMPARED}` if it is unknown.
        """
    )
    by_commands: dict[tuple[str, ...], list[str]] = {}
    for rule in RULES:
        commands = tuple(command for command, kinds in GATHERED.items() if rule.kind in kinds)
        summary = (rule.judge.__doc__ or "").partition("\n")[0]
        by_commands.setdefault(commands, []).append(table_row(_codes(rule.codes), summary))
    for commands, rows in sorted(by_commands.items()):
        lines += [f"## {_codes(commands)}", "", *table_head("codes", "rule"), *rows, ""]
    return "Rules of the checks", lines


def _codes(codes: Iterable[str]) -> str:
    return ", ".join(f"`{code}`" for code in codes)
