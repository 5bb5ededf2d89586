"""What the benchmark of a restart counts."""

from unittest.mock import Mock

from shoal.benchmarks.discovery import load


def test_log_that_a_restart_discards_hides_no_new_suspicion(monkeypatch):
    kept = {"time": 1, "event": "member-suspect", "seen_by": "n1"}
    discarded = kept | {"seen_by": "n2"}
    new = kept | {"time": 2}
    cluster = Mock(agents=[Mock()], accusations=Mock(side_effect=[[kept, discarded], [kept, new]]))
    monkeypatch.setattr(load, "_load", lambda *_: (1.0, 1.0, 0))
    samples = load.measure_restart(Mock(cluster=cluster), load.Catalog(2, 1))
    assert samples["restart suspicions"] == [1]
