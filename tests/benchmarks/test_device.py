"""The benchmark of an idle device."""

import json
from pathlib import Path

import pytest

from shoal.benchmarks.command import main
from shoal.simulations.processes.network import why_not


@pytest.mark.end_to_end
@pytest.mark.long
def test_it_counts_what_a_dial_only_member_uses(capsys):
    if why_not() or not Path("/dev/loop-control").exists():
        pytest.skip("needs network namespaces and loop devices")
    assert main(["device", "--tiny", "--json"]) == 0
    memory, traffic, *disk = json.loads(capsys.readouterr().out)["figures"]
    assert memory["median"] > 10
    assert traffic["median"] > 0
    assert [one["unit"] for one in disk] == ["MB/day", "per minute"]
