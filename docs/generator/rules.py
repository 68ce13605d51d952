"""The page that lists the rules of `checks/`, and the commands that run each."""

from clusterlink_engine.checks.selection import ACCEPTABLE, GATHERED, NOT_COMPARED, RULES, SWITCHOVER_CODES
from generator.markdown import codes, paragraph


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    renamed = ", ".join(f"`{code}` as `{shown}`" for code, shown in SWITCHOVER_CODES.items())
    lines = paragraph(
        """
        A command runs every rule for which it gathers the facts, so commands, the console and Terraform never disagree.
        Each item says what a rule expects, unless it begins with "Warn".
        """
    )
    lines += paragraph(
        f"""
        A finding is OK, a warning, unknown or an error.
        [Readiness](../how-to/prepare-for-a-disaster.md#check-that-you-could-fail-over) shows an error as
        NOT_READY, and `link check` as MISSING. A switchover refuses errors and asks about the rest. It also only asks
        about {codes(sorted(ACCEPTABLE))}, because you may know that no client of the route is concerned. It shows
        {renamed}, and each of them as `{NOT_COMPARED}` if it is unknown.
        """
    )
    by_commands: dict[tuple[str, ...], list[str]] = {}
    for rule in RULES:
        commands = tuple(command for command, kinds in GATHERED.items() if rule.kind in kinds)
        summary = (rule.judge.__doc__ or "").partition("\n")[0].removeprefix("Check that ")
        by_commands.setdefault(commands, []).append(f"* {codes(rule.codes)}: {summary[:1].upper()}{summary[1:]}")
    for commands, items in sorted(by_commands.items()):
        lines += [f"## {codes(commands)}", "", *items, ""]
    return "Rules of the checks", lines
