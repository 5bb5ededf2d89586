"""Waiting for a cluster's agents to become ready."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from shoal.benchmarks.compare import cluster as cluster_module
from shoal.benchmarks.compare.log_reader import ClusterBroke


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """Three nodes without processes. The third has no HTTP listener."""
    monkeypatch.setattr(cluster_module, "READY_POLL_S", 0)
    product = SimpleNamespace(parse=None, has_http=lambda number: number < 3)
    network = SimpleNamespace(ports=lambda _: (0, 0), host=lambda _: "127.0.0.1")
    with closing(cluster_module.ProductCluster(product, 3, tmp_path, network, b"")) as cluster:
        yield cluster


def test_slowest_agent_is_named_even_if_it_is_polled_first(cluster):
    responses = {"n1": ["not synced", "not synced", None], "n2": [None]}
    cluster._why_not_ready = lambda name: responses[name].pop(0)
    assert "n1" in cluster.wait_until_ready(cluster.names)
    assert cluster.wait_until_ready(["n3"]) == ""


def test_readiness_has_the_time_limit_of_listening(cluster, monkeypatch):
    monkeypatch.setattr(cluster_module, "LISTEN_MAX_S", 0)
    cluster._why_not_ready = {"n2": "not synced"}.get
    with pytest.raises(ClusterBroke, match=r"^n2 \(not synced\) did not become ready"):
        cluster.wait_until_ready(cluster.names)
