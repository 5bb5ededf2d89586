"""The manual shows what its scripts print."""

import pytest

from tests.support.generated import REGENERATE
from tools.pages.script_output import EXAMPLE, PAGES, renew


@pytest.mark.slow
@pytest.mark.parametrize("path", PAGES, ids=lambda path: path.name)
def test_page_shows_the_real_output(path):
    page = path.read_text()
    assert EXAMPLE.search(page)
    assert renew(page) == page, REGENERATE
