"""`shoal up` prefers the usual ports for the Consul API and DNS, and starts even if they are busy."""

import socket
from contextlib import closing

import pytest

from shoal.node.process.stop_signal import StopSignal
from shoal.simulations.processes.port_block import free_port
from shoal.up import cluster
from shoal.up.watch import ClusterWatch


@pytest.mark.long
@pytest.mark.parametrize("is_taken_late", [False, True])
def test_busy_port_is_replaced(tmp_path, monkeypatch, is_taken_late):
    if is_taken_late:
        monkeypatch.setattr(cluster, "_is_free", lambda _: True)
    (seed,) = cluster._plan_children(cluster.ClusterPlan(1), tmp_path)
    with socket.socket(type=socket.SOCK_DGRAM) as busy, StopSignal() as signals, closing(ClusterWatch([seed])) as watch:
        busy.bind(("127.0.0.1", 0))
        ports = {"--dns": busy.getsockname()[1], "--consul-http": free_port()}
        local = cluster.LocalCluster(watch, signals, cluster.ClusterScreen())
        try:
            local.start(ports)
        finally:
            local.stop()
    assert not seed.listening["dns"].endswith(f":{ports['--dns']}")
    assert is_taken_late or seed.listening["consul_http"].endswith(f":{ports['--consul-http']}")
