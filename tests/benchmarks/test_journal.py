"""The benchmark of the journal."""

import json

import pytest

from shoal.benchmarks.command import main


@pytest.mark.long
@pytest.mark.end_to_end
def test_it_searches_a_full_journal(capsys):
    assert main(["journal", "--tiny", "--json"]) == 0
    size, newest, *_, nothing = json.loads(capsys.readouterr().out)["figures"]
    assert 0.7 < size["median"] <= size["at_most"]
    assert (newest["note"], nothing["note"]) == ("200 entries from 5 kinds", "0 entries from 5 kinds")
