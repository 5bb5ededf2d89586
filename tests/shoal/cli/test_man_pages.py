"""The pages in docs/man are up to date and render without warnings."""

import shutil

import pytest

from tests.support import programs
from tests.support.generated import REGENERATE
from tools.pages.man_pages import PAGES, read_pages, render

READERS = {
    "man": ("man", "--warnings", "-E", "UTF-8", "-l"),
    "mandoc": ("mandoc", "-T", "lint", "-W", "warning"),
}


def _is_man_db() -> bool:
    """Return whether `man` knows -l and --warnings; that of macOS, and a minimal image's stub, do not."""
    return programs.run("man", "--version").stdout.startswith("man 2.")


@pytest.mark.slow
def test_man_pages_are_up_to_date() -> None:
    assert read_pages() == render(), REGENERATE


@pytest.mark.slow
@pytest.mark.parametrize("reader", READERS)
def test_man_pages_render_without_warnings(reader: str) -> None:
    if shutil.which(reader) is None or (reader == "man" and not _is_man_db()):
        pytest.skip(f"{reader} is not here, or is another one")
    for page in PAGES.glob("*.1"):
        read = programs.run(*READERS[reader], page)
        warnings = read.stderr if reader == "man" else read.stdout + read.stderr
        assert (read.returncode, warnings) == (0, ""), page.name
