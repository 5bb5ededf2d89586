"""docs/design/simulator.md shows what its commands print."""

from pathlib import Path

import pytest

from tests.support.generated import REGENERATE
from tools.pages.simulations_page import PAGE, Example, read_examples, run_example, without_wall_clock

EXAMPLES = list(read_examples(PAGE.read_text()))


@pytest.mark.slow
@pytest.mark.parametrize("example", EXAMPLES, ids=lambda example: example.command)
def test_simulations_page_shows_what_is_printed(
    example: Example, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    assert without_wall_clock(run_example(example)) == without_wall_clock(example.output), REGENERATE


def test_simulations_page_has_examples() -> None:
    """The page shows a passing run, a failing run, and the minimal plan for the failure."""
    assert [example.is_broken for example in EXAMPLES] == [False, True, True]
