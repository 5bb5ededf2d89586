"""`python -m benchmarks startup`."""

import json
import sys

import pytest

from shoal.benchmarks import startup
from shoal.benchmarks.command import main


@pytest.mark.end_to_end
@pytest.mark.long
@pytest.mark.skipif(sys.platform != "linux", reason="CPU time is read from Linux's /proc")
def test_release_that_git_does_not_have_is_left_out(capsys, monkeypatch):
    monkeypatch.setattr("shoal.benchmarks.release.commit_of", lambda _: "0" * 40)
    assert main(["startup", "--tiny", "--json"]) == 0
    figures = json.loads(capsys.readouterr().out)["figures"]
    assert [one["name"] for one in figures] == [f"shoal: {key}" for key, _, _ in startup.ROWS]
    assert all((one["median"] > 0) != (one["name"] == "shoal: failed") for one in figures)


def test_target_applies_to_the_ratios_of_paired_rounds():
    ours, theirs, ratio = startup.summarize("ready", "s", {"shoal": [1, 2, 9], "0.8.0": [4, 3, 20]})
    assert (ours.median, ours.is_met, theirs.median, theirs.is_met) == (2, None, 4, None)
    assert (ratio.name, ratio.median, ratio.is_met) == ("ratio: ready", 0.45, True)
