"""A browser for the tests of the console."""

from collections.abc import Iterator

import pytest

from tests.support.browser import Browser


@pytest.fixture(scope="session")
def _browser() -> Iterator[Browser]:
    browser = Browser()
    yield browser
    browser.close()


@pytest.fixture
def browser(_browser: Browser) -> Iterator[Browser]:
    """Provide a browser. The console must have caused no error, such as a violation of its security policy."""
    _browser.errors()
    yield _browser
    errors = _browser.errors()
    _browser.open("about:blank")  # An open page would go on calling its engine, and fail the next test.
    assert errors == []
