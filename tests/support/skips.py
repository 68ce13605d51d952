"""`--require-programs`: a test that cannot run on this machine fails, so that CI does not pass without it.

This covers every skip, whether a program, a library or a privilege is missing. Only a skip whose reason starts with
"not applicable: " remains one. Use that if the test has nothing to prove, such as for a feature that a version lacks.
"""

from collections.abc import Generator

import pytest

NOT_APPLICABLE = "not applicable: "

Report = pytest.TestReport | pytest.CollectReport


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option."""
    text = f'fail tests that are skipped, unless the reason starts with "{NOT_APPLICABLE}"'
    parser.addoption("--require-programs", action="store_true", help=text)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Report, Report]:
    """Apply the rule to a test and its fixtures."""
    return _judged((yield), item.config)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, Report, Report]:
    """Apply the rule to a file that skips itself when it is imported."""
    return _judged((yield), collector.config)


def _judged(report: Report, config: pytest.Config) -> Report:
    # pytest also reports an expected failure as skipped.
    if config.getoption("require_programs") and report.skipped and not hasattr(report, "wasxfail"):
        _file, _line, message = report.longrepr
        reason = message.removeprefix("Skipped: ")
        if not reason.startswith(NOT_APPLICABLE):
            report.outcome = "failed"
            report.longrepr = f"{reason} (--require-programs forbids this skip)"
    return report
