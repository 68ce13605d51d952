"""Tables that people can read in a narrow terminal, and that programs get unchanged."""

import io

import pytest

from clusterlink_engine.cli.shared.output import table


class _Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


_ROWS = [("NAME", "WHY"), ("orders", "Another client wrote offsets 50 to 51 of the partition"), ("b", "")]


def test_a_terminal_gets_a_last_column_that_is_wrapped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "40")
    terminal = _Terminal()
    table(_ROWS, terminal)
    assert terminal.getvalue() == (
        "NAME    WHY\norders  Another client wrote offsets 50\n        to 51 of the partition\nb\n"
    )


def test_a_program_gets_one_line_for_each_row(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "40")
    file = io.StringIO()
    table(_ROWS, file)
    assert file.getvalue() == f"NAME    WHY\norders  {_ROWS[1][1]}\nb\n"


def test_a_long_value_does_not_widen_the_table() -> None:
    file = io.StringIO()
    table([("NAME", "VALUE", "READ ONLY"), ("a", "x" * 400, "no"), ("b", "1", "yes")], file)
    assert file.getvalue().splitlines() == ["NAME  VALUE  READ ONLY", f"a     {'x' * 400}  no", "b     1      yes"]
