"""A browser for each test file. A file overrides these fixtures if it needs other settings."""

from collections.abc import Iterator

import pytest

from tests.support.browser import Page, open_browser


@pytest.fixture(scope="module")
def browser() -> Iterator[Page]:
    """Run one browser for all tests of a file."""
    with open_browser() as opened:
        yield opened


@pytest.fixture
def page(browser: Page) -> Iterator[Page]:
    """Close the dashboard after the test, and fail on any uncaught exception."""
    browser.errors.clear()
    yield browser
    browser.open("about:blank")
    assert [error for error in browser.errors if not error.startswith("Failed to load")] == []
