"""The flood benchmark, with a load that is small enough for any machine."""

from dataclasses import replace

import pytest

from shoal.benchmarks.flood.loads import LOADS
from shoal.benchmarks.flood.trial import run_trial
from tests.support import ROOT


@pytest.mark.long
@pytest.mark.end_to_end
@pytest.mark.parametrize("has_tls", [False, True], ids=["plain", "tls"])
def test_ordinary_client_is_served_beside_a_few_watchers(tmp_path, has_tls):
    loads = [replace(LOADS["watchers"], count=5)]
    outcome = run_trial(tmp_path / "cluster", ROOT, "h11", loads, 1, cgroup=None, has_tls=has_tls)
    assert outcome.served > 0
    assert outcome.failed == 0
    assert outcome.peak_mib > 0
