"""`python -m benchmarks simulator`."""

import json

import pytest

from shoal.benchmarks.command import main
from shoal.simulations.processes.network import why_not

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


def test_tiny_run_measures_speed_and_accuracy(capsys):
    if reason := why_not():
        pytest.skip(reason)
    assert main(["simulator", "--tiny", "--json"]) == 0
    names = {one["name"] for one in json.loads(capsys.readouterr().out)["figures"]}
    assert {"3 nodes, CPU", "6 nodes, peak RSS", "real agents: last verdict", "simulated, 40ms: last verdict"} <= names
    assert "3 workers, 1 Hz, CPU of asyncio relative to Trio" in names
