"""The memory of a cluster is that of a typical agent."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from shoal.benchmarks.discovery import hosts
from shoal.benchmarks.discovery.agents import Agent


def test_memory_is_the_rss_of_a_client_although_servers_need_more(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rss_by_pid = {1: 90.0, 2: 95.0, 3: 99.0, 4: 40.0, 5: 41.0, 6: 42.0, 7: 43.0}
    monkeypatch.setattr(hosts, "read_memory_mib", lambda pid: (rss_by_pid[pid], 1.0))
    agents = [Agent(f"n{pid}", pid, port=0) for pid in rss_by_pid]
    assert hosts.Hosts(agents, Mock(), tmp_path).memory_mib() == 43
